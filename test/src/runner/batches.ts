// Loading the packages takes longer than most test files do, so several files share one process.
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import type { RunOptions } from './options.js';
import { folderOf } from './report.js';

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

/** Writes a module that imports the files. The report reads the folder from its path. */
function writeBatch(files: readonly string[], folder: string, index: number): string {
  const path = join(folder, `batch-${index + 1}.js`);
  mkdirSync(folder, { recursive: true });
  writeFileSync(path, files.map((file) => `import ${JSON.stringify(pathToFileURL(file).href)};\n`).join(''));
  return path;
}

function deal(files: readonly string[], count: number, folder: string): string[] {
  return Array.from({ length: Math.min(count, files.length) }, (_, index) =>
    writeBatch(
      files.filter((_, position) => position % count === index),
      folder,
      index,
    ),
  );
}

/** Returns the modules to run, one per process. Those that import several test files are written to `scratch`. */
export function batchFiles(
  files: readonly string[],
  { suite, concurrency }: Pick<RunOptions, 'suite' | 'concurrency'>,
  scratch: string,
): string[] {
  if (suite === 'long') return [...files];
  writeFileSync(join(scratch, 'package.json'), '{"type":"module"}');
  if (suite === 'unit') return deal(files, concurrency, scratch);

  const separate: string[] = [];
  const shared = new Map<string, string[]>();
  for (const file of files) {
    const folder = folderOf(file) ?? '';
    if (SEPARATE_FOLDERS.includes(folder) || NEEDS_OWN_PROCESS.test(sourceOf(file))) separate.push(file);
    else shared.set(folder, [...(shared.get(folder) ?? []), file]);
  }
  // A run of few files still uses every process.
  const quickSize = Math.min(QUICK_FILES_PER_BATCH, Math.ceil((files.length - separate.length) / concurrency));
  const batches = [...shared].flatMap(([folder, members]) => {
    const count = QUICK_FOLDERS.test(folder)
      ? Math.ceil(members.length / quickSize)
      : Math.max(concurrency, Math.ceil(members.length / FILES_PER_BATCH));
    return deal(members, count, join(scratch, 'dist', folder));
  });
  return [...separate, ...batches];
}
