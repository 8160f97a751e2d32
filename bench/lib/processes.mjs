import { fork, spawn } from 'node:child_process';
import { accessSync, constants, mkdtempSync, openSync, readFileSync, rmSync } from 'node:fs';
import { connect, createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { delimiter, join, resolve as resolvePath } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';
import { comparedCheckout } from './builds.mjs';

const workerFile = fileURLToPath(new URL('./worker.mjs', import.meta.url));
/** Folders where Debian installs servers, which are not on the PATH of ordinary users. */
const serverFolders = ['/usr/sbin', '/usr/local/sbin', '/usr/lib/rabbitmq/bin'];
const READY_MS = 60_000;

const watchdogFile = fileURLToPath(new URL('./watchdog.mjs', import.meta.url));

const servers = new Set();
const workers = new Set();
let folder;
let watchdog;

/** Returns the temporary folder of this run, and creates the folder on the first call. */
export function scratch() {
  if (folder === undefined) {
    folder = mkdtempSync(join(tmpdir(), 'trunkline-bench-'));
    notifyWatchdog({ scratch: folder });
  }
  return folder;
}

function notifyWatchdog(message) {
  if (watchdog === undefined) {
    watchdog = fork(watchdogFile, { detached: true, stdio: 'ignore' });
    watchdog.on('error', () => {});
    watchdog.unref();
    watchdog.channel?.unref();
  }
  if (watchdog.connected) watchdog.send(message, () => {});
}

/** A required program is not installed. The benchmark skips the system and continues. */
export class NotInstalledError extends Error {}

/**
 * @param remedy How to install the program. The default is the Debian package of the same name.
 * @throws NotInstalledError if the program is not found.
 */
export function findProgram(name, remedy = `run "apt-get install ${name}"`) {
  for (const place of [...(process.env.PATH ?? '').split(delimiter), ...serverFolders]) {
    const file = resolvePath(place, name);
    try {
      accessSync(file, constants.X_OK);
      return file;
    } catch {}
  }
  throw new NotInstalledError(`${name} is not installed; ${remedy}`);
}

/** Above the tests' ports, and below those that the kernel could give to another program before a server binds one. */
const PORTS = { first: 30_000, count: 2768 };
let lastPort = Math.floor(Math.random() * PORTS.count);

export async function freePort() {
  const port = PORTS.first + (++lastPort % PORTS.count);
  const server = createServer();
  const isFree = await new Promise((resolve) =>
    server.once('error', () => resolve(false)).listen(port, '127.0.0.1', () => resolve(true)),
  );
  await new Promise((resolve) => server.close(resolve));
  return isFree ? port : freePort();
}

/**
 * Starts a server and resolves when it accepts connections on `port`. The server gets its own process group, so Ctrl-C
 * reaches only the benchmark, which then stops the server. The result's `startMs` is the time until the port opened,
 * which is tried every `pollMs`.
 */
export async function startServer(name, program, args, { port, env = {}, pollMs = 10 }) {
  const log = join(scratch(), `${name}-${port}.log`);
  const out = openSync(log, 'a');
  const options = { detached: true, stdio: ['ignore', out, out], cwd: scratch(), env: { ...process.env, ...env } };
  const begin = performance.now();
  const child = spawn(program, args, options);
  let failure;
  child.once('error', (error) => {
    failure = error;
  });
  const exited = new Promise((resolve) => child.once('exit', resolve));
  const server = {
    pid: child.pid,
    /** Stops the server gracefully and starts it again. Resolves with the new server once `readyPort` is open. */
    async restart(readyPort = port) {
      await server.stop('SIGTERM', READY_MS);
      return startServer(name, program, args, { port: readyPort, env });
    },
    /** Stops the server's process group and resolves when the server has exited. */
    async stop(signal = 'SIGTERM', graceMs = 5000) {
      signalGroup(child, signal);
      const late = setTimeout(() => signalGroup(child, 'SIGKILL'), graceMs);
      if (child.exitCode === null && child.signalCode === null) await exited;
      clearTimeout(late);
      signalGroup(child, 'SIGKILL');
      servers.delete(child);
      notifyWatchdog({ stopped: child.pid });
    },
  };
  servers.add(child);
  if (child.pid !== undefined) notifyWatchdog({ started: child.pid });
  const limit = Date.now() + READY_MS;
  while (!(await acceptsConnections(port))) {
    if (failure !== undefined || child.exitCode !== null || child.signalCode !== null || Date.now() > limit) {
      await server.stop('SIGKILL');
      throw new Error(`${name} did not start: ${failure?.message ?? readFileSync(log, 'utf8').slice(-2000)}`);
    }
    await pause(pollMs);
  }
  return { ...server, startMs: performance.now() - begin };
}

function signalGroup(child, signal) {
  if (child.pid === undefined) return;
  try {
    process.kill(-child.pid, signal);
  } catch {
    // The process group has already exited.
  }
}

function acceptsConnections(port) {
  return new Promise((resolve) => {
    const socket = connect(port, '127.0.0.1');
    socket.once('connect', () => {
      socket.destroy();
      resolve(true);
    });
    socket.once('error', () => resolve(false));
  });
}

/**
 * A client process whose callable functions are the exports of `roles/ROLE.mjs`. The process exits when the benchmark
 * exits, even after a crash.
 */
export class Worker {
  #child;
  #calls = new Map();
  #last = 0;
  #role;

  constructor(role) {
    this.#role = role;
    const execArgv = ['--max-old-space-size=8192', ...profiling(role)];
    this.#child = fork(workerFile, [role, comparedCheckout() ?? ''], { execArgv, detached: true });
    workers.add(this);
    this.#child.on('message', ({ id, value, error }) => {
      const call = this.#calls.get(id);
      this.#calls.delete(id);
      if (error === undefined) call?.resolve(value);
      else call?.reject(new Error(`${role}: ${error}`));
    });
    this.#child.on('exit', (code, signal) => this.#onExit(`${role} process exited (${signal ?? code})`));
    this.#child.on('error', (error) => this.#onExit(error.message));
  }

  get pid() {
    return this.#child.pid;
  }

  #onExit(reason) {
    workers.delete(this);
    for (const { reject } of this.#calls.values()) reject(new Error(reason));
    this.#calls.clear();
  }

  call(name, args = {}) {
    return new Promise((resolve, reject) => {
      if (!workers.has(this)) return reject(new Error(`${this.#role} process has exited`));
      const id = ++this.#last;
      this.#calls.set(id, { resolve, reject });
      this.#child.send({ id, name, args });
    });
  }

  async stop() {
    if (!workers.has(this)) return;
    const gone = new Promise((resolve) => this.#child.once('exit', resolve));
    if (this.#child.connected) this.#child.disconnect();
    const late = setTimeout(() => this.kill(), 2000);
    await gone;
    clearTimeout(late);
  }

  kill() {
    this.#child.kill('SIGKILL');
  }
}

/**
 * Returns the Node.js flags that write a CPU profile to BENCH_PROFILE_DIR if BENCH_PROFILE lists the role. The
 * dispatcher's role is `daemon`.
 */
export function profiling(role) {
  if (!(process.env.BENCH_PROFILE ?? '').split(',').includes(role)) return [];
  // A server runs in the temporary folder, so a profile at a relative path would be deleted with it.
  return ['--cpu-prof', `--cpu-prof-dir=${resolvePath(process.env.BENCH_PROFILE_DIR ?? 'profiles')}`];
}

/** Kills all child processes and removes the temporary folder. Called on every exit of the benchmark. */
export function endAll() {
  for (const worker of workers) worker.kill();
  for (const child of servers) signalGroup(child, 'SIGKILL');
  servers.clear();
  if (folder === undefined) return;
  rmSync(folder, { recursive: true, force: true, maxRetries: 5 });
  folder = undefined;
}

/** Runs `main`, uses its result as the exit code, and cleans up afterwards, also after Ctrl-C. */
export async function runCleanly(main) {
  for (const [signal, code] of [
    ['SIGINT', 130],
    ['SIGTERM', 143],
    ['SIGHUP', 129],
  ]) {
    process.once(signal, () => process.exit(code));
  }
  process.on('exit', endAll);
  try {
    process.exitCode = await main();
  } catch (error) {
    console.error(error);
    process.exitCode = 1;
  }
  endAll();
  // Force the exit if a failed measurement is still waiting for a process that was killed.
  setTimeout(() => process.exit(), 1000).unref();
}
