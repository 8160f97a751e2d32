// Follows a log file like `tail -F`, including across truncation and rotation.

import { constants, realpathSync } from 'node:fs';
import { open, realpath, stat } from 'node:fs/promises';
import { sep } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';

const POLL_MS = 200;
const CHUNK_BYTES = 64 * 1024;
/** Maximum line length in bytes. Longer lines are split. */
const MAX_LINE_BYTES = 64 * 1024;
/** Number of existing lines sent when following starts. */
const LINES_BEFORE = 10;
const LINE_FEED = 0x0a;

/**
 * Opens a regular file, provided that its real path (after resolving symbolic links) is inside one of the directories.
 * @throws Error if the file is missing, is outside the directories, is not a regular file or is replaced during the
 * check.
 */
export async function openInside(path, folders) {
  const real = await realpath(path).catch(() => undefined);
  // Missing and forbidden files get the same error, so that clients cannot probe for files outside the directories.
  const inside = real !== undefined && folders.some((folder) => real.startsWith(realpathSync(folder) + sep));
  if (!inside) throw new Error(`file not found in the directories of this provider: ${path}`);
  const file = await open(real, constants.O_RDONLY | constants.O_NOFOLLOW | constants.O_NONBLOCK);
  const [opened, now] = await Promise.all([file.stat(), stat(path).catch(() => undefined), realpath(path)]);
  if (opened.isFile() && now?.ino === opened.ino && now.dev === opened.dev) return { file, path };
  await file.close();
  throw new Error(`not a regular file: ${path}`);
}

/**
 * Yields lines as Buffers, starting with the last few existing lines. Throws an AbortError when the signal is aborted.
 */
export async function* followLines(first, reopen, signal) {
  let { file } = first;
  const { path } = first;
  const reader = new LineReader();
  try {
    reader.position = await startOfLastLines(file);
    for (;;) {
      yield* reader.read(file);
      if (await wasReplaced(file, path)) {
        // Read any lines written between the last read and the rotation.
        yield* reader.read(file);
        const next = await reopen().catch(() => undefined);
        if (next !== undefined) {
          await file.close();
          file = next.file;
          yield* reader.restart();
          continue;
        }
      }
      await pause(POLL_MS, undefined, { signal });
    }
  } finally {
    await file.close();
  }
}

class LineReader {
  position = 0;
  #rest = Buffer.alloc(0);

  async *read(file) {
    if ((await file.stat()).size < this.position) yield* this.restart();
    for (;;) {
      const { buffer, bytesRead } = await file.read(Buffer.alloc(CHUNK_BYTES), 0, CHUNK_BYTES, this.position);
      if (bytesRead === 0) return;
      this.position += bytesRead;
      yield* this.#cut(Buffer.concat([this.#rest, buffer.subarray(0, bytesRead)]));
    }
  }

  /** Restarts at the beginning of the file, first yielding any incomplete last line. */
  *restart() {
    this.position = 0;
    if (this.#rest.length > 0) yield this.#rest;
    this.#rest = Buffer.alloc(0);
  }

  *#cut(bytes) {
    let start = 0;
    for (let end = bytes.indexOf(LINE_FEED); end >= 0; end = bytes.indexOf(LINE_FEED, start)) {
      yield bytes.subarray(start, end);
      start = end + 1;
    }
    for (; bytes.length - start > MAX_LINE_BYTES; start += MAX_LINE_BYTES)
      yield bytes.subarray(start, start + MAX_LINE_BYTES);
    this.#rest = Buffer.from(bytes.subarray(start));
  }
}

async function startOfLastLines(file) {
  const { size } = await file.stat();
  const from = Math.max(0, size - CHUNK_BYTES);
  const { buffer, bytesRead } = await file.read(Buffer.alloc(size - from), 0, size - from, from);
  let at = bytesRead;
  // A trailing line feed ends the last line and does not start a new line.
  if (buffer[at - 1] === LINE_FEED) at--;
  for (let line = 0; line < LINES_BEFORE && at > 0; line++) at = buffer.subarray(0, at).lastIndexOf(LINE_FEED);
  return at > 0 ? from + at + 1 : from;
}

async function wasReplaced(file, path) {
  const [opened, now] = await Promise.all([file.stat(), stat(path).catch(() => undefined)]);
  return now !== undefined && (now.ino !== opened.ino || now.dev !== opened.dev);
}
