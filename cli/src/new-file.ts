import { mkdirSync, writeFileSync } from 'node:fs';
import { dirname } from 'node:path';
import { Exit, Failure } from './exit.js';

/** Explanations of file system errors, keyed by error code. */
const reasons: Readonly<Record<string, string>> = {
  EACCES: 'permission denied; choose another directory, or give this user write permission',
  EPERM: 'permission denied; choose another directory, or give this user write permission',
  EROFS: 'the file system is read-only; choose another directory',
  ENOSPC: 'the disk is full',
  EDQUOT: 'the disk quota is exceeded',
  EFBIG: 'the file size limit is exceeded',
  ENOENT: 'the directory does not exist',
  ENOTDIR: 'part of the path is not a directory',
};

/**
 * Creates a file and any missing parent directories. Returns false, without writing, if the file already exists.
 * @throws Failure FAILED
 */
export function writeNewFile(file: string, text: string, mode = 0o666): boolean {
  try {
    mkdirSync(dirname(file), { recursive: true });
  } catch (error) {
    // `mkdir` reports EEXIST if the directory's path is a file.
    throw failure(file, codeOf(error) === 'EEXIST' ? 'ENOTDIR' : codeOf(error), error);
  }
  try {
    writeFileSync(file, text, { flag: 'wx', mode });
    return true;
  } catch (error) {
    if (codeOf(error) === 'EEXIST') return false;
    throw failure(file, codeOf(error), error);
  }
}

/** Explains a file system error that occurred while writing `path`. Returns any other error unchanged. */
export function writeFailure(path: string, error: unknown): unknown {
  return error instanceof Error && 'syscall' in error ? failure(path, codeOf(error), error) : error;
}

const codeOf = (error: unknown): string => (error as NodeJS.ErrnoException).code ?? '';

function failure(file: string, code: string, error: unknown): Failure {
  return new Failure(Exit.FAILED, `cannot write ${file}: ${reasons[code] ?? (error as Error).message}`);
}
