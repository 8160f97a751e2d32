// Imports the code that was tested, whatever the files contain now. Node.js evaluates each URL only once, so every
// version of a file gets a URL of its own.
import { createRequire, type LoadHookSync, type ResolveHookSync, registerHooks } from 'node:module';
import { pathToFileURL } from 'node:url';
import type { ImportedFile, ModuleCode, ModuleDefinition } from '../../module-code.js';

const announced = new WeakMap<ModuleCode, string>();
/** The versions of files by their URLs. The values of `imports` are such URLs too. */
const versions = new Map<string, Omit<ImportedFile, 'version'>>();
/** The URL of the newest version of each file. */
const newest = new Map<string, string>();
/** The first version of each file in a package, which keeps its plain URL. */
const firstVersions = new Map<string, string>();
/** The version of each file in the cache of `require`. */
const requiredVersions = new Map<string, string>();

/**
 * Returns the URL from which a module is imported.
 * @throws Error if the module is known to be broken.
 */
export function urlToImport({ path, version, code, problem }: ModuleDefinition): string {
  if (problem !== undefined) throw new Error(problem);
  if (code === undefined) return `${pathToFileURL(path).href}?${version}`;
  return announced.getOrInsertComputed(code, announce);
}

const resolve: ResolveHookSync = (specifier, context, next) => {
  if (context.conditions.includes('require')) return next(specifier, context);
  const imports = versions.get(context.parentURL ?? '')?.imports ?? {};
  if (Object.hasOwn(imports, specifier)) return { url: imports[specifier]!, shortCircuit: true };
  if (versions.has(specifier)) return { url: specifier, shortCircuit: true };
  // A later `import()` must get the instance that the module already has.
  const found = next(specifier, context);
  return { ...found, url: newest.get(found.url) ?? found.url };
};

const load: LoadHookSync = (url, context, next) => {
  const tested = versions.get(url)?.tested;
  return tested === undefined ? next(url, context) : { ...tested, shortCircuit: true };
};

function announce(code: ModuleCode): string {
  const { url: entry, files } = code;
  if (versions.size === 0) registerHooks({ resolve, load });
  const urlOf = (file: string): string => {
    const { version } = files[file]!;
    if (file.includes('/node_modules/') && !firstVersions.has(file)) firstVersions.set(file, version);
    return firstVersions.get(file) === version ? file : `${file}${file.includes('?') ? '&' : '?'}${version}`;
  };
  for (const [file, { imports, tested }] of Object.entries(files)) {
    const targets = Object.entries(imports).map(([specifier, target]) => [specifier, urlOf(target)]);
    versions.set(urlOf(file), { imports: Object.fromEntries(targets), ...(tested && { tested }) });
    newest.set(file, urlOf(file));
  }
  renewRequired(code);
  return urlOf(entry);
}

/** Replaces the CommonJS files that have changed, which Node.js caches by path. */
function renewRequired({ files, required }: ModuleCode): void {
  const require = createRequire(import.meta.url);
  // A native addon cannot be loaded twice.
  const changed = Object.keys(required).filter(
    (path) => (requiredVersions.get(path) ?? required[path]) !== required[path] && !path.endsWith('.node'),
  );
  for (const path of changed) delete require.cache[path];
  for (const [path, version] of Object.entries(required)) requiredVersions.set(path, version);
  // If `import` loaded such a file, Node.js would take its re-exports for a cycle, and leave them empty.
  for (const path of changed) {
    const imported = files[pathToFileURL(path).href];
    if (imported !== undefined && imported.tested === undefined) require(path);
  }
}
