import { existsSync, readdirSync, readFileSync } from 'node:fs';
import { dirname, join, sep } from 'node:path';
import { isExtended } from './extended.js';
import type { RunOptions } from './options.js';

/** Modules that an in-memory test may import. None of them opens a socket, starts a process or waits in real time. */
const IN_MEMORY_MODULES = [
  /^node:(assert\/strict|buffer|crypto|events|fs|fs\/promises|module|path|stream|test|url|util|zlib)$/,
  /^@trunkline\/(cli|dispatcher)(\/|$)/,
  /^@trunkline\/proto(\/(address|errors))?$/,
  /^@trunkline\/(publisher|subscriber)\/core$/,
  /^(@marcbachmann\/cel-js|ajv|fast-check|jose|protobufjs)(\/|$)/,
];

/** The simulator and the fuzzers run in memory too, but take too long for the unit suite. */
const SLOW_FOLDERS = ['sim/', 'fuzz/'];

const USES_PROPERTIES = /^import fc from /m;

/** Checks the imports of a compiled test file and of all the helpers that the file imports. */
function runsInMemory(file: string, visited = new Set<string>()): boolean {
  if (visited.has(file)) return true;
  visited.add(file);
  const imports = readFileSync(file, 'utf8').matchAll(/^(?:import|export) (?:[^;']* from )?'([^']+)';$/gm);
  return [...imports].every(([, name = '']) =>
    name.startsWith('.')
      ? runsInMemory(join(dirname(file), name), visited)
      : IN_MEMORY_MODULES.some((pattern) => pattern.test(name)),
  );
}

/** Returns the compiled test files to run, sorted by path. Compiled files whose source was deleted are ignored. */
export function selectFiles(
  testFolder: string,
  { suite, part, words }: Pick<RunOptions, 'suite' | 'part' | 'words'>,
): string[] {
  const compiled = (name: string) => join(testFolder, 'dist', name);
  const isUnitTest = (name: string) =>
    !SLOW_FOLDERS.some((folder) => name.startsWith(folder)) && runsInMemory(compiled(name));
  // The long run repeats the short property tests, because it has a new seed.
  const isLongTest = (name: string) =>
    name.endsWith('.long.js') ||
    (name.endsWith('.test.js') && USES_PROPERTIES.test(readFileSync(compiled(name), 'utf8')));
  return readdirSync(join(testFolder, 'dist'), { recursive: true, encoding: 'utf8' })
    .map((name) => name.replaceAll(sep, '/'))
    .filter((name) => (suite === 'long' ? isLongTest(name) : name.endsWith('.test.js')))
    .filter((name) => words.length === 0 || words.some((word) => name.includes(word)))
    .filter((name) => existsSync(join(testFolder, 'src', name.replace(/\.js$/, '.ts'))))
    .filter((name) => suite !== 'unit' || isUnitTest(name))
    .filter((name) => part === undefined || isExtended(name.replace(/\.test\.js$/, '')) === (part === 'extended'))
    .sort()
    .map(compiled);
}
