import { existsSync } from 'node:fs';
import { createRequire } from 'node:module';
import { resolve } from 'node:path';
import { pathToFileURL } from 'node:url';
import type { Contract } from '@trunkline/contract';
import { isContract } from '@trunkline/contract/internal/file';
import { messageOf } from '@trunkline/proto/internal';
import { Exit, Failure } from '../exit.js';

interface Module {
  readonly default?: unknown;
}

/** The errors of a module that only a TypeScript loader can run. */
const NEEDS_LOADER: readonly unknown[] = [
  'ERR_UNKNOWN_FILE_EXTENSION',
  'ERR_UNSUPPORTED_TYPESCRIPT_SYNTAX',
  'ERR_UNSUPPORTED_NODE_MODULES_TYPE_STRIPPING',
];

/** Returns the URL of the API of the `tsx` that the module's project has installed, if any. */
function findTsx(path: string): string | undefined {
  try {
    return pathToFileURL(createRequire(path).resolve('tsx/esm/api')).href;
  } catch {
    return undefined;
  }
}

async function importModule(path: string): Promise<Module> {
  const url = pathToFileURL(path).href;
  try {
    return await import(url);
  } catch (error) {
    const tsx = findTsx(path);
    if (tsx !== undefined) return (await import(tsx)).tsImport(url, url);
    const isTypeScript = /\.[cm]?tsx?$/.test(path);
    if (!isTypeScript) throw error;
    const remedy = 'install the loader with "npm install --save-dev tsx", or pass the compiled JavaScript module';
    const isKnown = NEEDS_LOADER.includes((error as NodeJS.ErrnoException | undefined)?.code);
    const cause = isKnown ? `Node.js ${process.versions.node} cannot run it` : messageOf(error);
    throw new Error(`${cause}; ${isKnown ? '' : 'if it needs a TypeScript loader, '}${remedy}`);
  }
}

/** @throws Failure USAGE */
export async function loadContract(file: string): Promise<Contract> {
  const path = resolve(file);
  if (!existsSync(path)) throw new Failure(Exit.USAGE, `${file} does not exist`);
  const module = await importModule(path).catch((error) => {
    throw new Failure(Exit.USAGE, `cannot load ${file}: ${messageOf(error)}`);
  });
  // The default export of a module that was compiled to CommonJS is a property of `module.exports`.
  const contract = [module.default, (module.default as Module | undefined)?.default].find(isContract);
  if (contract !== undefined) return contract;
  throw new Failure(Exit.USAGE, `${file} must export at least one service with "export default defineContract({ … })"`);
}
