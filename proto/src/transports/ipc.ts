import { link, lstat, open, rename, stat, unlink } from 'node:fs/promises';
import { connect } from 'node:net';
import { dirname } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import { TrunklineError } from '../errors.js';

/*
 * Binding to an ipc path silently replaces any file there, even another process's live socket, and leaves the socket
 * file behind on close. The path is therefore checked first, under a lock file that exists only while a process checks,
 * binds or removes the socket.
 */

/** Age in milliseconds after which a lock file is assumed to belong to a crashed process. */
const staleLockMs = 5000;
/** Timeout for acquiring the lock file, in milliseconds. */
const lockTimeoutMs = 2000;
/** Timeout for the test connection to an existing socket, in milliseconds. */
const probeMs = 1000;

/** The socket file that a listener created. The inode prevents removing a file that has replaced it. */
export interface IpcFile {
  readonly path: string;
  readonly inode: string;
}

/**
 * Binds to an ipc path, unless another process is listening on it.
 * @throws TrunklineError ADDRESS_IN_USE if another process is listening or about to bind, ADDRESS_INVALID if the path
 * cannot hold a socket. Errors from `bind` are passed on.
 */
export async function bindIpc<T>(path: string, bind: () => Promise<T>): Promise<{ bound: T; file: IpcFile }> {
  await assertFolder(path);
  return locked(path, async () => {
    await clear(path);
    const bound = await bind();
    return { bound, file: { path, inode: (await inodeOf(path)) ?? '' } };
  });
}

/** Removes the socket file unless it has been replaced. Never throws, because the next bind removes a stale file. */
export async function removeIpc(file: IpcFile): Promise<void> {
  try {
    await locked(file.path, async () => {
      if ((await inodeOf(file.path)) === file.inode) await unlink(file.path);
    });
  } catch {
    // The directory may have been removed or made read-only.
  }
}

async function assertFolder(path: string): Promise<void> {
  const folder = dirname(path);
  try {
    if ((await stat(folder)).isDirectory()) return;
  } catch (error) {
    const reason = codeOf(error) === 'ENOENT' ? 'does not exist' : `cannot be read (${codeOf(error)})`;
    throw new TrunklineError('ADDRESS_INVALID', `cannot listen on "ipc://${path}": the directory ${folder} ${reason}`);
  }
  throw new TrunklineError('ADDRESS_INVALID', `cannot listen on "ipc://${path}": ${folder} is not a directory`);
}

/**
 * Prepares the path for binding by removing a stale socket. Throws if the path holds a live socket or another kind of
 * file.
 */
async function clear(path: string): Promise<void> {
  let kind: Awaited<ReturnType<typeof lstat>>;
  try {
    kind = await lstat(path);
  } catch (error) {
    if (codeOf(error) === 'ENOENT') return;
    throw new TrunklineError('ADDRESS_INVALID', `cannot listen on "ipc://${path}": ${codeOf(error)}`);
  }
  if (!kind.isSocket()) {
    throw new TrunklineError(
      'ADDRESS_INVALID',
      `cannot listen on "ipc://${path}": the file exists and is not a socket`,
    );
  }
  if (await isListening(path)) throw inUse(path, 'another process is listening on it');
  await unlink(path).catch((error: unknown) => {
    if (codeOf(error) === 'ENOENT') return;
    throw new TrunklineError('ADDRESS_INVALID', `cannot remove the stale socket ${path}: ${codeOf(error)}`);
  });
}

/** Resolves with true if a process is listening on the socket, or if the test is inconclusive. */
function isListening(path: string): Promise<boolean> {
  return new Promise((resolve) => {
    const socket = connect({ path });
    const settle = (answer: boolean) => {
      socket.destroy();
      resolve(answer);
    };
    socket.setTimeout(probeMs, () => settle(true));
    socket.once('connect', () => settle(true));
    socket.once('error', (error) => settle(!['ECONNREFUSED', 'ENOENT'].includes(codeOf(error))));
  });
}

async function locked<T>(path: string, action: () => Promise<T>): Promise<T> {
  const lock = `${path}.lock`;
  await acquire(path, lock);
  try {
    return await action();
  } finally {
    await unlink(lock).catch(() => {});
  }
}

async function acquire(path: string, lock: string): Promise<void> {
  for (let waited = 0; ; waited += 20) {
    try {
      await (await open(lock, 'wx')).close();
      return;
    } catch (error) {
      if (codeOf(error) !== 'EEXIST') {
        throw new TrunklineError('ADDRESS_INVALID', `cannot listen on "ipc://${path}": ${codeOf(error)} for ${lock}`);
      }
    }
    if (waited >= lockTimeoutMs) throw inUse(path, `another process is about to bind it (${lock})`);
    if (!(await dropStale(lock))) await pause(20);
  }
}

/** Removes the lock file of a crashed process. The atomic rename ensures that only one competing process succeeds. */
async function dropStale(lock: string): Promise<boolean> {
  try {
    const seen = await lstat(lock);
    if (Math.abs(Date.now() - seen.mtimeMs) < staleLockMs) return false;
    const aside = `${lock}.${process.pid}.${Math.random().toString(36).slice(2)}`;
    await rename(lock, aside);
    const stale = (await lstat(aside)).ino === seen.ino;
    // Another process may have created a new lock file between the age check and the rename. If so, put that lock file
    // back.
    if (!stale) await link(aside, lock);
    await unlink(aside);
    return stale;
  } catch (error) {
    return codeOf(error) === 'ENOENT';
  }
}

async function inodeOf(path: string): Promise<string | undefined> {
  try {
    const { dev, ino } = await lstat(path, { bigint: true });
    return `${dev}:${ino}`;
  } catch {
    return undefined;
  }
}

function inUse(path: string, reason: string): TrunklineError {
  return new TrunklineError('ADDRESS_IN_USE', `cannot listen on "ipc://${path}": ${reason}`);
}

function codeOf(error: unknown): string {
  return (error as { code?: string }).code ?? String(error);
}
