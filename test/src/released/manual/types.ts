// Compiles the programs of the last release's manual against the type declarations of a version.
import assert from 'node:assert/strict';
import { cpSync, mkdirSync, symlinkSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import type { TestContext } from 'node:test';
import { temporaryFolder } from '../../support/cli-daemon.js';
import { repository, runScript } from '../../support/command.js';
import { releasedBlocks, releasedFiles } from './samples.js';

const EXTENSIONS: Readonly<Record<string, string>> = { js: 'mjs', jsx: 'jsx', ts: 'ts', typescript: 'ts', tsx: 'tsx' };
const LIBRARIES = ['@types', 'react', 'react-dom', 'zod', 'valibot', 'jose', 'ws', 'pino', 'protobufjs'];
const COMPILER_OPTIONS = {
  strict: true,
  checkJs: true,
  noEmit: true,
  skipLibCheck: true,
  allowImportingTsExtensions: true,
  target: 'esnext',
  module: 'nodenext',
  moduleDetection: 'force',
  jsx: 'react-jsx',
  types: ['node'],
};

/** The names that excerpts use without declaring them. Without these types, nothing in an excerpt would be checked. */
const ASSUMED = `
declare const client: import('trunkline/subscriber').Client;
declare const consumer: import('trunkline/subscriber').Consumer;
declare const message: import('trunkline/subscriber').QueueMessage;
declare const connect: typeof import('trunkline/subscriber').connect;
declare const provider: import('trunkline/publisher').Provider;
declare const publisher: import('trunkline/publisher').Provider;
declare const subscription: import('trunkline/publisher').Subscription;
declare const bind: typeof import('trunkline/publisher').bind;
declare const useEvents: typeof import('trunkline/react').useEvents;
declare const useTable: typeof import('trunkline/react').useTable;
declare const useValue: typeof import('trunkline/react').useValue;
`;

/** The excerpts in which a name has another type. */
const ASSUMED_IN: Readonly<Record<string, string>> = {
  'docs/tutorial.md:130': "declare const client: import('trunkline/contract/subscriber').ContractClient;",
};

/** Compiler errors by sample, which is a file or a block's `PAGE:LINE`. Each maps a position and a code to the message. */
export type Errors = Map<string, Map<string, string>>;

/** Writes the samples, and returns the name of each file's sample. */
function writeSamples(project: string, released: string): Map<string, string> {
  const names = new Map<string, string>();
  for (const path of releasedFiles(/^(examples|cli\/init|cli\/templates)\/.*\.(m?js|tsx?)$/)) {
    cpSync(join(released, path), join(project, path));
    names.set(path, path);
  }
  for (const { page, name, language, code } of releasedBlocks(released, Object.keys(EXTENSIONS))) {
    // Other blocks of the page import a block by the name in its first line.
    const own = `${page}/${/^\/\/ ([\w/-]+\.(?:m?js|tsx?))\n/.exec(code)?.[1]}`;
    const isNamed = !own.endsWith('/undefined') && !names.has(own);
    const path = isNamed ? own : `${page}/${names.size}.${EXTENSIONS[language]}`;
    mkdirSync(dirname(join(project, path)), { recursive: true });
    writeFileSync(join(project, path), `${code}\n${ASSUMED_IN[name] ?? ''}`);
    names.set(path, name);
  }
  return names;
}

/**
 * Returns the errors of every sample.
 * @param released The folder of the built release.
 * @param root The folder of the version whose declarations apply.
 */
export async function compileSamples(t: TestContext, released: string, root: string): Promise<Errors> {
  const project = temporaryFolder(t);
  const modules = join(project, 'node_modules');
  mkdirSync(modules);
  symlinkSync(root, join(modules, 'trunkline'));
  symlinkSync(join(root, 'node_modules/@trunkline'), join(modules, '@trunkline'));
  for (const name of LIBRARIES) symlinkSync(join(repository, 'node_modules', name), join(modules, name));
  writeFileSync(join(project, 'package.json'), '{ "type": "module" }');
  writeFileSync(join(project, 'assumed.d.ts'), ASSUMED);
  const names = writeSamples(project, released).set('assumed.d.ts', 'the names that excerpts assume');

  const compile = async (files: string[], ...flags: string[]) => {
    writeFileSync(join(project, 'tsconfig.json'), JSON.stringify({ compilerOptions: COMPILER_OPTIONS, files }));
    const tsc = join(repository, 'node_modules/typescript/bin/tsc');
    const compiler = runScript(t, [tsc, '--pretty', 'false', ...flags], { cwd: project });
    await compiler.exited;
    return compiler.lines
      .filter((line) => !line.startsWith(' '))
      .map((line) => {
        const [, file = '', place, message] = /^(.+?)(\(\d+,\d+\): error TS\d+): (.*)/.exec(line) ?? [];
        assert.ok(names.has(file), line);
        return { file, place: place!, message: message! };
      });
  };
  // The compiler checks no types while any file has a syntax error, as some excerpts do.
  const unparsed = new Set((await compile([...names.keys()], '--noCheck')).map(({ file }) => file));
  const files = [...names.keys()].filter((file) => !unparsed.has(file));
  const errors: Errors = new Map(files.map((file) => [names.get(file)!, new Map()]));
  for (const { file, place, message } of await compile(files)) errors.get(names.get(file)!)!.set(place, message);
  return errors;
}
