import { randomUUID } from 'node:crypto';
import { chownSync, existsSync, mkdirSync, readdirSync, rmdirSync, rmSync, statSync } from 'node:fs';
import { open } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { dirname, join, resolve } from 'node:path';
import { addAbortSignal, type Readable } from 'node:stream';
import type { UnpackedBackup } from '@trunkline/dispatcher/internal/stores';
import { exactText } from '@trunkline/dispatcher/internal/words';
import { printable } from '@trunkline/proto/internal';
import type { Command, Input } from '../command.js';
import { Exit, Failure } from '../exit.js';
import { toJson } from '../json.js';
import { writeFailure } from '../new-file.js';
import { printError, stdout } from '../output.js';
import { TransferProgress } from '../progress.js';
import { moveIntoPlace, withScratchPath } from '../scratch-path.js';
import { interruptible } from '../signals.js';
import { defaultFile } from './dispatcher.js';

/** Prefix of the directory in which a backup is unpacked and verified. */
const SCRATCH = '.trunkline-restore-';
const READ_BYTES = 1024 * 1024;

export const restore: Command = {
  name: 'restore',
  summary: 'verify a backup file and create a data directory from it',
  operands: 'FILE [DIRECTORY]',
  count: { min: 1, max: 2 },
  options: {
    config: {
      value: 'FILE',
      help: 'without DIRECTORY, use the "dataDirectory" of this file (default: trunkline.json)',
    },
    'dry-run': { help: 'only verify the backup, in the temporary directory' },
    'allow-damage': { help: 'accept the backup of a store that had unreadable messages' },
    json: { help: 'print the result as JSON' },
  },
  details: `Run this command before starting the dispatcher. It never overwrites a store, and the store appears only after
every message has been verified. Use - as FILE for standard input. Messages published after the backup began are not
restored, and messages acknowledged since then are delivered again.

Exit codes: 1 invalid backup, or DIRECTORY already contains a store, 2 invalid configuration.`,
  async run(input) {
    const directory = input.flag('dry-run') ? undefined : await directoryOf(input);
    const result = await interruptible((signal) =>
      directory === undefined ? unpack(input, tmpdir(), signal) : restoreInto(directory, input, signal),
    );
    if (input.flag('json')) stdout.json(toJson({ ...result, directory }));
    else for (const line of summary(result, directory)) stdout.line(printable(line));
    return Exit.OK;
  },
};

async function directoryOf(input: Input): Promise<string> {
  const [, given] = input.operands;
  const config = input.text('config');
  if (given === '') throw new Failure(Exit.USAGE, 'DIRECTORY must not be empty');
  if (given !== undefined && config !== undefined)
    throw new Failure(Exit.USAGE, 'give DIRECTORY or --config, not both');
  if (given !== undefined) return resolve(given);
  const file = config ?? defaultFile('restore requires DIRECTORY or --config FILE');
  const { readDataDirectory } = await import('@trunkline/dispatcher/internal/config');
  const unset: string[] = [];
  const dataDirectory = await readDataDirectory(file, (variable) => unset.push(variable));
  if (dataDirectory === undefined) throw new Failure(Exit.USAGE, `${file} has no "dataDirectory" to restore into`);
  for (const variable of unset) {
    const advice = 'if the dispatcher runs with that variable, restore again with its directory as DIRECTORY';
    printError(`warning: ${variable} is not set, so "dataDirectory" is ${dataDirectory}; ${advice}`);
  }
  return dataDirectory;
}

async function restoreInto(directory: string, input: Input, signal: AbortSignal): Promise<UnpackedBackup> {
  const { storeFiles } = await import('@trunkline/dispatcher/internal/stores');
  const occupied = new Failure(
    Exit.FAILED,
    `${directory} already contains a store: restore into another directory, or stop the dispatcher and move the store away`,
  );
  const checkUnused = () => {
    if (storeFiles.some((name) => existsSync(join(directory, name)))) throw occupied;
  };
  checkUnused();
  const missing: string[] = [];
  for (let next = directory; !existsSync(next); next = dirname(next)) missing.unshift(next);
  try {
    for (const path of missing) mkdirSync(path);
    // A power failure during an earlier restore may have left a scratch directory.
    for (const name of readdirSync(directory))
      if (name.startsWith(SCRATCH)) rmSync(join(directory, name), { recursive: true, force: true });
    return await unpack(input, directory, signal, async (scratch) => {
      const database = join(scratch, storeFiles[0]);
      // When root restores into the directory of a service user, that user must be able to open the database.
      const { uid, gid } = statSync(directory);
      if (process.getuid?.() === 0 && uid !== 0) chownSync(database, uid, gid);
      checkUnused();
      if (!(await moveIntoPlace(database, join(directory, storeFiles[0])))) throw occupied;
    });
  } catch (error) {
    for (const path of missing.reverse()) if (existsSync(path) && readdirSync(path).length === 0) rmdirSync(path);
    throw writeFailure(directory, error);
  }
}

/** Unpacks and verifies the backup in a scratch directory below `parent`. `keep` may move the database out of it. */
async function unpack(
  input: Input,
  parent: string,
  signal: AbortSignal,
  keep?: (scratch: string) => Promise<void>,
): Promise<UnpackedBackup> {
  const { unpackBackup } = await import('@trunkline/dispatcher/internal/stores');
  const scratch = join(parent, `${SCRATCH}${randomUUID()}`);
  const progress = new TransferProgress('restore');
  try {
    return await withScratchPath(scratch, async () => {
      mkdirSync(scratch, { mode: 0o700 });
      const source = read(input.operands[0]!, signal);
      const result = await unpackBackup(source, scratch, { signal, onProgress: progress.update });
      for (const damage of result.damages) printError(damage);
      if (result.damages.length > 0 && !input.flag('allow-damage')) {
        const advice = 'use an older backup, or --allow-damage to restore the readable messages';
        throw new Failure(Exit.FAILED, `the store was already damaged when it was backed up: ${advice}`);
      }
      signal.throwIfAborted();
      await keep?.(scratch);
      return result;
    });
  } catch (error) {
    throw writeFailure(parent, error);
  } finally {
    progress.stop();
  }
}

async function* read(file: string, signal: AbortSignal): AsyncGenerator<Uint8Array> {
  try {
    const stream: Readable =
      file === '-' ? process.stdin : (await open(file)).createReadStream({ highWaterMark: READ_BYTES });
    yield* addAbortSignal(signal, stream);
  } catch (error) {
    signal.throwIfAborted();
    const { code, message } = error as NodeJS.ErrnoException;
    const reason = code === 'ENOENT' ? 'the file does not exist' : code === 'EISDIR' ? 'it is a directory' : message;
    throw new Failure(Exit.FAILED, `cannot read ${file}: ${reason}`);
  }
}

function summary({ date, node, queues, messages }: UnpackedBackup, directory: string | undefined): string[] {
  const time = new Date(date).toISOString();
  const backup = `the backup of ${time}${node === undefined ? '' : ` from node ${node}`}`;
  const contents = `queues: ${exactText(queues)}, stored messages: ${exactText(messages)}`;
  if (directory === undefined) return [`verified ${backup} (${contents})`];
  return [
    `restored ${backup} into ${directory} (${contents})`,
    'Messages published after that time are not restored. Messages acknowledged after that time are delivered again.',
  ];
}
