// Loading the packages takes longer than most test files do, so several files share one process.
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { pathToFileURL } from 'node:url';
import type { RunOptions } from './options.js';
import { folderOf } from './report.js';
import { BATCH_NAME } from './turns.js';

/** Small enough that the processes of a run finish at about the same time. */
const FILES_PER_BATCH = 10;

/** The files of these folders are quick, and gain most from code that an earlier file has loaded and optimised. */
const QUICK_FOLDERS = /^(dispatcher(?!\/stores)|proto|publisher|queues|subscriber)(\/|$)/;
const QUICK_FILES_PER_BATCH = 30;

/** The files of these folders depend on the resident memory of their process. */
const SEPARATE_FOLDERS = ['dispatcher/memory'];

/** Matches a file that measures its process, has a hook that would apply to other files' tests, or says so itself. */
const NEEDS_OWN_PROCESS = /memoryUsage|node:v8|^(before|after)(Each)?\(|^\/\/ Needs its own process/m;

const sourceOf = (file: string) => readFileSync(file.replace(/(.*[/\\])dist([/\\].*)\.js$/, '$1src$2.ts'), 'utf8');

/** Whether a test runs a load in real time, which a busy machine could not carry. */
export const needsIdleMachine = (file: string): boolean => /^\/\/ Needs an idle machine/m.test(sourceOf(file));

interface Batch {
  readonly folder: string;
  readonly files: readonly string[];
  /** Batches with a lower rank start first. */
  readonly rank: number;
  /** Whether the batch waits until all earlier ones have ended. */
  readonly isAlone?: boolean;
}

const urlOf = (file: string) => JSON.stringify(pathToFileURL(file).href);

/** Static imports would run before the wait. */
const importAfter = (earlier: readonly string[], files: readonly string[]): string[] => [
  `import { waitForBatches } from ${urlOf(join(import.meta.dirname, 'turns.js'))};`,
  `await waitForBatches(${JSON.stringify(earlier)});`,
  ...files.map((file) => `await import(${urlOf(file)});`),
];

/** Writes a module that imports the files. node:test starts modules in the order of their paths. */
function writeBatch({ folder, files, isAlone }: Batch, earlier: readonly string[], scratch: string): string {
  // The report reads the folder from the path.
  const path = join(scratch, String(earlier.length).padStart(3, '0'), 'dist', folder, BATCH_NAME);
  mkdirSync(dirname(path), { recursive: true });
  const lines = isAlone ? importAfter(earlier, files) : files.map((file) => `import ${urlOf(file)};`);
  writeFileSync(path, lines.join('\n'));
  return path;
}

const deal = (files: readonly string[], count: number): string[][] =>
  Array.from({ length: Math.min(count, files.length) }, (_, index) =>
    files.filter((_, position) => position % count === index),
  );

/**
 * Folders take turns, so that tests that mostly wait run beside tests that mostly compute. The quick folders come last,
 * so that no process still has much to do when the others finish.
 */
function batchesByFolder(files: readonly string[], concurrency: number): Batch[] {
  const separate: Batch[] = [];
  const shared = new Map<string, string[]>();
  for (const file of files) {
    const folder = folderOf(file) ?? '';
    const isSeparate = SEPARATE_FOLDERS.includes(folder) || NEEDS_OWN_PROCESS.test(sourceOf(file));
    if (needsIdleMachine(file)) separate.push({ folder, files: [file], rank: 2, isAlone: true });
    else if (isSeparate) separate.push({ folder, files: [file], rank: 0 });
    else shared.set(folder, [...(shared.get(folder) ?? []), file]);
  }
  // A run of few files still uses every process.
  const quickSize = Math.min(QUICK_FILES_PER_BATCH, Math.ceil((files.length - separate.length) / concurrency));
  const batches = [...shared].flatMap(([folder, members]) => {
    const isQuick = QUICK_FOLDERS.test(folder);
    const count = isQuick
      ? Math.ceil(members.length / quickSize)
      : Math.max(concurrency, Math.ceil(members.length / FILES_PER_BATCH));
    return deal(members, count).map((files, index) => ({ folder, files, rank: isQuick ? 1 : index / count }));
  });
  return [...separate, ...batches].sort((a, b) => a.rank - b.rank);
}

/** Writes the modules that run the short tests to `scratch`, one per process, and returns their paths. */
export function batchFiles(
  files: readonly string[],
  { suite, concurrency }: Pick<RunOptions, 'suite' | 'concurrency'>,
  scratch: string,
): string[] {
  writeFileSync(join(scratch, 'package.json'), '{"type":"module"}');
  const batches =
    suite === 'unit'
      ? deal(files, concurrency).map((files) => ({ folder: '', files, rank: 0 }))
      : batchesByFolder(files, concurrency);
  const paths: string[] = [];
  for (const batch of batches) paths.push(writeBatch(batch, paths, scratch));
  return paths;
}
