import { setTimeout as delay } from 'node:timers/promises';
import { type SourcesDefinition, withoutSecrets } from '../definitions.js';
import type { ModuleCode, ModuleDefinition } from '../module-code.js';
import { type ProbeResult, probeModule } from './probe.js';

/** Longest wait of a start or reload for a module that replaces no working one, in ms. It then loads in the background. */
const PATIENCE = 5000;
/** Time after which a broken module is tested again if its source has no working one, in ms. */
const RETRY_AFTER = 60_000;

interface ModuleProblem {
  readonly source: string;
  readonly message: string;
  /** Whether the module has a syntax error or a wrong export. */
  readonly isInvalid: boolean;
}

interface ModuleEvents {
  /** A module has finished loading after `apply` has returned. */
  onChange(definition: SourcesDefinition): void;
  warn(fields: object, message: string): void;
}

/** One test of a module file. */
class Probe {
  result: ProbeResult | undefined = undefined;
  readonly done: Promise<void>;
  /** The sources for which the log has reported the problem. */
  readonly reported = new Set<string>();

  constructor(
    readonly module: ModuleDefinition,
    signal: AbortSignal,
  ) {
    this.done = probeModule(module.path, signal).then((result) => {
      this.result = result;
    });
  }
}

const modulesOf = ({ sources }: SourcesDefinition): [string, ModuleDefinition][] =>
  Object.entries(sources).flatMap(([name, { module }]) => (module === undefined ? [] : [[name, module]]));

const versionOf = ({ url, files }: ModuleCode): string => files[url]!.version;

/**
 * Tests the modules of a configuration, and keeps the last working code of each source. The code travels with the
 * definition, so a restarted sources process runs it even if the file has been broken since.
 */
export class SourceModules {
  private definition: SourcesDefinition | undefined = undefined;
  /** The tests for the current definition, by path. */
  private probes = new Map<string, Probe>();
  private readonly prepared = new WeakMap<SourcesDefinition, Map<string, Probe>>();
  private working = new Map<string, ModuleDefinition>();
  private retryTimer: NodeJS.Timeout | undefined = undefined;
  private readonly closing = new AbortController();

  constructor(private readonly events: ModuleEvents) {}

  /** Tests every module, for `trunkline check`. */
  static async check(definition: SourcesDefinition): Promise<ModuleProblem[]> {
    const probes = new SourceModules({ onChange() {}, warn() {} }).probeAll(definition, new Map());
    await Promise.all([...probes.values()].map(({ done }) => done));
    return problemsOf(definition, probes);
  }

  /**
   * Tests every module afresh before a start or reload, because an import or a package may have changed. Returns the
   * broken modules that would replace working ones.
   */
  async prepare(definition: SourcesDefinition): Promise<ModuleProblem[]> {
    const probes = this.probeAll(definition, new Map());
    this.prepared.set(definition, probes);
    const patience = delay(PATIENCE, undefined, { ref: false });
    const waits = modulesOf(definition).map(([name, { path }]) =>
      this.working.has(name) ? probes.get(path)!.done : Promise.race([probes.get(path)!.done, patience]),
    );
    await Promise.all(waits);
    return problemsOf(definition, probes).filter(({ source }) => this.working.has(source));
  }

  /** Returns the definition with the code of its modules. A changed module that was not prepared follows later. */
  apply(definition: SourcesDefinition | undefined): SourcesDefinition | undefined {
    this.definition = definition;
    if (definition === undefined) {
      this.probes = new Map();
      this.working = new Map();
      return undefined;
    }
    this.follow(this.prepared.get(definition) ?? this.probeAll(definition, this.probes));
    this.prepared.delete(definition);
    return this.withCode(definition);
  }

  close(): void {
    this.apply(undefined);
    clearTimeout(this.retryTimer);
    this.closing.abort();
  }

  private probeAll(definition: SourcesDefinition, known: ReadonlyMap<string, Probe>): Map<string, Probe> {
    const probes = new Map<string, Probe>();
    for (const [, module] of modulesOf(definition)) {
      const probe = probes.get(module.path) ?? known.get(module.path);
      const isCurrent = probe?.module.version === module.version;
      probes.set(module.path, isCurrent ? probe : new Probe(module, this.closing.signal));
    }
    return probes;
  }

  private follow(probes: Map<string, Probe>): void {
    this.probes = probes;
    for (const { result, done } of probes.values()) {
      if (result !== undefined) continue;
      void done.then(() => this.probes === probes && this.events.onChange(this.withCode(this.definition!)));
    }
  }

  private withCode(definition: SourcesDefinition): SourcesDefinition {
    const modules = new Map(modulesOf(definition).map(([name, module]) => [name, this.choose(name, module)]));
    this.working = new Map([...modules].filter(([, { code }]) => code !== undefined));
    for (const { source, message } of problemsOf(definition, this.probes)) {
      const { reported } = this.probes.get(definition.sources[source]!.module!.path)!;
      const outcome = this.working.has(source) ? 'keeping its previous code' : 'its source is stale';
      if (!reported.has(source)) this.events.warn({ source, problem: message }, `a module is broken: ${outcome}`);
      reported.add(source);
    }
    clearTimeout(this.retryTimer);
    if (this.working.size < modules.size) this.retryTimer = setTimeout(() => void this.retry(), RETRY_AFTER).unref();
    const sources = { ...definition.sources };
    for (const [name, module] of modules) sources[name] = { ...sources[name]!, module };
    return { ...definition, sources };
  }

  private choose(source: string, module: ModuleDefinition): ModuleDefinition {
    const { result = { problem: 'it is still loading' } } = this.probes.get(module.path)!;
    const working = this.working.get(source);
    if ('problem' in result) return working ?? { ...module, problem: result.problem };
    const isSame = working?.path === module.path && versionOf(working.code!) === versionOf(result.code);
    return isSame ? working : { ...module, ...result };
  }

  /** The cause can be outside the module, such as a missing volume or a lack of processes. */
  private async retry(): Promise<void> {
    const { definition, probes } = this;
    if (definition === undefined) return;
    const retries = new Map<string, Probe>();
    for (const [name, module] of modulesOf(definition))
      if (!this.working.has(name))
        retries.getOrInsertComputed(module.path, () => new Probe(module, this.closing.signal));
    await Promise.all([...retries.values()].map(({ done }) => done));
    if (this.probes !== probes) return;
    for (const [path, probe] of retries) if ('code' in probe.result!) probes.set(path, probe);
    this.events.onChange(this.withCode(definition));
  }
}

function problemsOf(definition: SourcesDefinition, probes: ReadonlyMap<string, Probe>): ModuleProblem[] {
  return modulesOf(definition).flatMap(([source, { path }]) => {
    const { result } = probes.get(path)!;
    if (result === undefined || 'code' in result) return [];
    const message = `${path} cannot be loaded: ${withoutSecrets(result.problem, definition.secrets)}`;
    return { source, message, isInvalid: result.isInvalid === true };
  });
}
