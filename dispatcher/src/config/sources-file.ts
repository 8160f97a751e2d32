import { dirname, resolve } from 'node:path';
import { section } from '../options/containers.js';
import { isObject } from '../options/json.js';
import { settings } from '../options/tables/top-level.js';
import { buildSources, mayActOnce } from '../sources/build.js';
import type { SourcesDefinition } from '../sources/definitions.js';
import { SourceModules } from '../sources/modules/source-modules.js';
import { checkSources } from '../sources/rules.js';
import { checkSchema } from './check-schema.js';
import { Contracts } from './contracts/include.js';
import { JsonDocument } from './document.js';
import { FileWatcher } from './file-watcher.js';
import { readKeyFile, recordingReader } from './key-files.js';
import { byPlace, readBytes } from './load.js';
import { Placeholders } from './placeholders.js';
import { ConfigurationError, formatPath } from './problems.js';
import { ReferencedFiles } from './referenced-files.js';
import { checkRemovedOptions } from './removed-options.js';
import type { ConfigurationInput, ServiceInput } from './schema.js';
import { configurationSchema, fileOptions } from './schema.js';
import { validate } from './validator.js';

const sourceSettings = section('', { sources: fileOptions.sources, services: fileOptions.services });

export interface SourcesFileEvents {
  onChange(definition: SourcesDefinition, logLevel: string, services: readonly ServiceInput[]): void;
  /** Called when a changed secret file makes the configuration invalid. */
  onInvalid(error: Error): void;
  /** Called for a broken module that does not make the configuration invalid. */
  onWarning?(fields: object, message: string): void;
}

/** A valid file. */
interface Parsed {
  readonly bytes: Uint8Array;
  /** The contents of its contracts, by path. */
  readonly contracts: ReadonlyMap<string, string>;
  readonly secretFiles: readonly string[];
  readonly definition: SourcesDefinition;
  readonly logLevel: string;
  readonly services: readonly ServiceInput[];
}

/**
 * The configuration file of a standalone sources process. The dispatcher's own settings are ignored, so the machine
 * needs none of the dispatcher's keys, modules and environment variables.
 */
export class SourcesFile {
  private current: Parsed | undefined = undefined;
  private isClosed = false;
  private reads = 0;
  private readonly modules = new SourceModules({
    onChange: (definition) => this.announce(definition),
    warn: (fields, message) => this.events.onWarning?.(fields, message),
  });
  private readonly watcher = new FileWatcher(
    () => this.current?.secretFiles ?? [],
    async () => this.renew(),
  );

  constructor(
    private readonly file: string,
    private readonly events: SourcesFileEvents,
  ) {}

  /**
   * Reads the file, and from then on watches the secret files that it names.
   * @throws ConfigurationError also if a broken module would replace a working one.
   */
  async read(): Promise<void> {
    const parsed = this.parse(await readBytes(this.file));
    this.reads++;
    const broken = await this.modules.prepare(parsed.definition);
    this.reads--;
    if (this.isClosed) return;
    const problems = broken.map(({ source, message }) => ({
      path: formatPath(['sources', source, 'module']),
      message,
    }));
    if (problems.length > 0) throw new ConfigurationError(problems, this.file);
    this.apply(parsed);
  }

  close(): void {
    this.isClosed = true;
    this.watcher.stop();
    this.modules.close();
  }

  private renew(): boolean {
    // A reload that is testing its modules would replace the new secret with the one that it has read.
    if (this.reads > 0) return false;
    try {
      this.apply(this.parse(this.current!.bytes, this.current!.contracts));
    } catch (error) {
      this.events.onInvalid(error as Error);
    }
    return true;
  }

  private apply(parsed: Parsed): void {
    this.current = parsed;
    this.watcher.update();
    this.announce(this.modules.apply(parsed.definition)!);
  }

  private announce(definition: SourcesDefinition): void {
    const { logLevel, services } = this.current!;
    this.events.onChange(definition, logLevel, services);
  }

  /** @throws ConfigurationError */
  private parse(bytes: Uint8Array, knownContracts: Parsed['contracts'] = new Map()): Parsed {
    const document = new JsonDocument(bytes);
    const { value } = document;
    if (isObject(value)) keepSourceSettings(value);
    const baseDirectory = dirname(resolve(this.file));
    const secretFiles = new Set<string>();
    const contracts = new Map<string, string>();
    const options = {
      baseDirectory,
      readContract: recordingReader(contracts, knownContracts),
      readKeyFile(path: string) {
        secretFiles.add(path);
        return readKeyFile(path);
      },
    };
    const placeholders = new Placeholders(document, options);
    const files = new ReferencedFiles(document, options);
    const included = new Contracts(document, options);
    checkRemovedOptions(document);
    if (value !== undefined) checkSchema(document, validate);
    if (isObject(value)) {
      sourceSettings.check(value, [], (at, message) => document.report(at, message));
      checkSources(document, value, files);
    }
    const { problems } = document;
    if (problems.length > 0) throw new ConfigurationError(placeholders.redact(problems).sort(byPlace), this.file);
    const { sources = {}, services: entries, defaults, log } = value as ConfigurationInput;
    const services = entries.map((entry, index) => (included.indexes.has(index) ? { ...defaults, ...entry } : entry));
    const definition = buildSources(
      sources,
      services.map((each) => ({ ...each, ...included.bodyOf(each.code) })),
      files,
      placeholders,
    );
    if (definition === undefined) {
      throw new ConfigurationError([{ path: '$.services', message: 'no service has a "source"' }], this.file);
    }
    return {
      bytes,
      contracts,
      secretFiles: [...secretFiles],
      definition,
      logLevel: settings.log.read(log).level,
      services,
    };
  }
}

/** Removes the dispatcher's settings. Unknown keys stay, so that the schema check reports them. */
function keepSourceSettings(root: Record<string, unknown>): void {
  const defaults = isObject(root.defaults) ? root.defaults : {};
  for (const name of Object.keys(configurationSchema.properties!)) {
    if (!['sources', 'contracts', 'services', 'log'].includes(name)) delete root[name];
  }
  root.listen = ['unused'];
  if (Array.isArray(root.contracts)) {
    root.contracts = root.contracts.map((item: unknown) => (isObject(item) ? { file: item.file } : item));
    // A contract's service inherits this option only if its kind does not imply it.
    if (defaults.retry !== undefined) root.defaults = { retry: defaults.retry };
  }
  if (!Array.isArray(root.services)) return;
  // Every entry keeps its index, which error messages use to find its position.
  root.services = root.services.map((service: unknown) => {
    if (!isObject(service) || service.source === undefined) return { code: 1 };
    const inherited = service.code === undefined ? {} : defaults;
    const {
      code,
      name,
      params,
      perUser,
      keep,
      source,
      cache = inherited.cache,
      loadWait = inherited.loadWait,
    } = service;
    const { retry = mayActOnce(source, root.sources) ? undefined : inherited.retry } = service;
    return { code, name, params, perUser, keep, source, retry, cache, loadWait };
  });
}
