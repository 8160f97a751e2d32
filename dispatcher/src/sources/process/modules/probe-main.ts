// The program that loads one module in a new process, and reports its code or its error. `probe.ts` starts it.
import { hash } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { createRequire, registerHooks } from 'node:module';
import { fileURLToPath, pathToFileURL } from 'node:url';
import { Worker } from 'node:worker_threads';
import { type ImportedFile, type ModuleCode, WRONG_EXPORT } from '../../module-code.js';
import type { ProbeResult } from '../../modules/probe.js';

const hashOf = (content: string | Uint8Array): string => hash('sha256', content);
const send = (result: ProbeResult) => process.send!(result);

/** Records the files that this process imports from now on, and those that they require. */
class ImportGraph {
  private readonly imports = new Map<string, Map<string, string>>();
  private readonly sources = new Map<string, NonNullable<ImportedFile['tested']>>();
  private readonly hashes = new Map<string, string>();
  private readonly required = createRequire(import.meta.url).cache;

  constructor() {
    registerHooks({
      resolve: (specifier, context, next) => {
        const found = next(specifier, context);
        if (found.url.startsWith('file:') && !context.conditions.includes('require'))
          this.imports.getOrInsert(context.parentURL ?? '', new Map()).set(specifier, found.url);
        return found;
      },
      load: (url, context, next) => {
        const loaded = next(url, context);
        const { format, source } = loaded;
        if (url.startsWith('file:') && source && format && /^(module|json)/.test(format))
          this.sources.set(url, {
            format,
            source: typeof source === 'string' ? source : new TextDecoder().decode(source),
          });
        return loaded;
      },
    });
  }

  codeOf(specifier: string): ModuleCode {
    const url = this.imports.get(import.meta.url)!.get(specifier)!;
    const targets = new Set([...this.imports.values()].flatMap((imports) => [...imports.values()]));
    const files: Record<string, ImportedFile> = {};
    const required: Record<string, string> = {};
    const dependencies = new Map(
      [...this.reachedFrom(url, (file) => this.dependenciesOf(file))].map((file) => [file, this.dependenciesOf(file)]),
    );
    for (const file of dependencies.keys()) {
      const reached = [...this.reachedFrom(file, (each) => dependencies.get(each)!)];
      const version = hashOf(reached.map((each) => this.hashOf(each)).join()).slice(0, 16);
      if (fileURLToPath(file) in this.required) required[fileURLToPath(file)] = version;
      if (!targets.has(file)) continue;
      const tested = file !== url && file.includes('/node_modules/') ? undefined : this.sources.get(file);
      files[file] = { version, imports: Object.fromEntries(this.imports.get(file) ?? []), ...(tested && { tested }) };
    }
    return { url, files, required };
  }

  private dependenciesOf(file: string): string[] {
    const imported = [...(this.imports.get(file) ?? [])].sort(([a], [b]) => (a < b ? -1 : 1)).map(([, url]) => url);
    const children = this.required[fileURLToPath(file)]?.children ?? [];
    return [...imported, ...children.flatMap(({ filename }) => (filename ? pathToFileURL(filename).href : []))];
  }

  private reachedFrom(first: string, next: (file: string) => string[]): Set<string> {
    const reached = new Set([first]);
    for (const file of reached) for (const dependency of next(file)) reached.add(dependency);
    return reached;
  }

  private hashOf(file: string): string {
    const content = () => this.sources.get(file)?.source ?? readFileSync(fileURLToPath(file));
    return this.hashes.getOrInsertComputed(file, () => hashOf(content()));
  }
}

const [path, limit] = process.argv.splice(2) as [string, string];
// An endless loop in the module must not outlive a parent that was killed.
new Worker(`setTimeout(() => process.kill(process.pid, 'SIGKILL'), ${Number(limit)})`, { eval: true }).unref();
// The error stays uncaught, because only then does Node.js print the position of a syntax error.
process.on('uncaughtExceptionMonitor', (error: unknown) =>
  send({ problem: error instanceof Error ? error.message : String(error) }),
);
// A terminal sends this signal to all processes of a dispatcher that is to reload.
process.on('SIGHUP', () => {});
const graph = new ImportGraph();
const specifier = pathToFileURL(path).href;
const loaded = (await import(specifier)) as { default?: unknown };
if (typeof loaded.default !== 'function') throw new Error(WRONG_EXPORT);
send({ code: graph.codeOf(specifier) });
