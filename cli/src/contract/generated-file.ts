import { existsSync, mkdirSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { dirname } from 'node:path';
import { isDeepStrictEqual } from 'node:util';
import type { ContractFile } from '@trunkline/contract/internal/file';
import { Exit, Failure } from '../exit.js';
import { writeFailure } from '../new-file.js';
import { PYTHON_HEADER } from './python.js';

/** A file that `trunkline contract` writes. */
export interface GeneratedFile {
  readonly path: string;
  readonly text: string;
  /** Whether an existing text has the same meaning, even if a formatter has changed it. */
  matches(existing: string): boolean;
  /** Whether an existing text is an earlier version of this file. */
  isGenerated(existing: string): boolean;
}

export function jsonFile(path: string, contents: ContractFile): GeneratedFile {
  const matches = (existing: string) => {
    try {
      return isDeepStrictEqual(JSON.parse(existing), contents);
    } catch {
      return false;
    }
  };
  const text = `${JSON.stringify(contents, null, 2)}\n`;
  return { path, text, matches, isGenerated: (existing) => /^\s*\{\s*"contract"\s*:/.test(existing) };
}

export function pythonFile(path: string, text: string): GeneratedFile {
  const matches = (existing: string) => existing.replaceAll('\r\n', '\n') === text;
  return { path, text, matches, isGenerated: (existing) => existing.startsWith(PYTHON_HEADER) };
}

/** @throws Failure if the path holds something else, such as the module or the configuration. */
export function isCurrent({ path, matches, isGenerated }: GeneratedFile): boolean {
  if (!existsSync(path)) return false;
  let existing: string;
  try {
    existing = new TextDecoder().decode(readFileSync(path));
  } catch (error) {
    throw new Failure(Exit.FAILED, `cannot read ${path}: ${(error as Error).message}`);
  }
  if (matches(existing)) return true;
  if (existing.trim() === '' || isGenerated(existing)) return false;
  throw new Failure(Exit.USAGE, `${path} was not written by this command: choose another name, or delete the file`);
}

/** Replaces the file in one step, so that a reload never reads a part of it. */
export function write({ path, text }: GeneratedFile): void {
  const temporary = `${path}.${process.pid}.tmp`;
  try {
    mkdirSync(dirname(path), { recursive: true });
    writeFileSync(temporary, text);
    renameSync(temporary, path);
  } catch (error) {
    if (existsSync(temporary)) rmSync(temporary);
    throw writeFailure(path, error);
  }
}
