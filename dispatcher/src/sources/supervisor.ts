import { type ChildProcess, fork } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { existsSync, lstatSync, mkdirSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { type Log, TrunklineError } from '@trunkline/proto';
import { exponentialDelay } from '../core/backoff.js';
import type { ProcessUsage } from '../memory/budget.js';
import { type SourcesDefinition, withoutSecrets } from './definitions.js';
import { readErrorOutput } from './error-output.js';
import { SourceModules } from './modules/source-modules.js';

export type ToSourcesProcess =
  | {
      readonly type: 'start';
      readonly socket: string;
      readonly definition: SourcesDefinition;
    }
  | { readonly type: 'update'; readonly definition: SourcesDefinition }
  | { readonly type: 'ping' | 'memory low' };

export type FromSourcesProcess =
  | { readonly type: 'ready' | 'pong' }
  | { readonly type: 'memory'; readonly usage: ProcessUsage }
  | { readonly type: 'log'; readonly level: keyof Log; readonly fields: object; readonly message: string };

/** The part of the configuration that the supervisor reads. */
interface WithSources {
  readonly sources?: SourcesDefinition;
  readonly cluster?: unknown;
}

const FIRST_RESTART_MS = 250;
/** Longest delay before a restart. A process that has run for this long resets the backoff. */
const MAX_RESTART_MS = 30_000;
const PING_MS = 5000;
/** Number of consecutive unanswered pings after which the process is killed and restarted. */
const MAX_MISSED_PINGS = 12;
/** Time that the process has to stop its commands and exit, before it is killed. */
const STOP_MS = 10_000;
/** Longest temporary directory that leaves room for the socket's name, because a socket path has at most 103 bytes. */
const MAX_TMPDIR = 60;

/**
 * Runs the built-in sources in a child process, so that parsing a large response never delays the dispatcher. The child
 * listens on a socket in a private directory, where the dispatcher connects to it as a static provider.
 */
export class SourcesProcess {
  onMemory: (usage: ProcessUsage) => void = () => {};
  private definition: SourcesDefinition | undefined = undefined;
  private directory: string | undefined = undefined;
  private child: ChildProcess | undefined = undefined;
  private restartTimer: NodeJS.Timeout | undefined = undefined;
  private failures = 0;
  private stopping: Promise<void> = Promise.resolve();
  private readonly modules = new SourceModules({
    onChange: (definition) => this.update(definition),
    warn: (fields, message) => this.log.warn(fields, message),
  });

  constructor(private readonly log: Log) {}

  /** The address of the child's socket, which stays the same across restarts. */
  get address(): string {
    return `ipc://${this.socket}`;
  }

  private get socket(): string {
    const parent = Buffer.byteLength(tmpdir()) > MAX_TMPDIR ? '/tmp' : tmpdir();
    this.directory ??= join(parent, `trunkline-sources-${randomBytes(6).toString('base64url')}`);
    return join(this.directory, 'socket');
  }

  /**
   * Checks that `reload` can run the sources of a configuration. A cluster node that cannot leaves them to the others.
   * @throws TrunklineError CONFIG_INVALID
   */
  check({ sources, cluster }: WithSources): void {
    if (sources === undefined || cluster !== undefined) return;
    const directory = dirname(this.socket);
    try {
      restoreDirectory(directory);
    } catch (error) {
      const problem = `sources need a writable temporary directory, but ${dirname(directory)} is not (set TMPDIR)`;
      throw new TrunklineError('CONFIG_INVALID', problem, { cause: error });
    }
  }

  /**
   * Tests the modules of a configuration that is about to be applied.
   * @throws TrunklineError CONFIG_INVALID if a broken module would replace a working one.
   */
  async prepare({ sources }: WithSources): Promise<void> {
    const problems = sources === undefined ? [] : await this.modules.prepare(sources);
    if (problems.length === 0) return;
    const lines = problems.map(({ source, message }) => `the module of the source ${source}: ${message}`);
    throw new TrunklineError('CONFIG_INVALID', lines.join('\n'));
  }

  /**
   * Starts the child, passes it a changed definition, or stops it if there is no definition. Resolves when a new child
   * listens or has failed to start, in which case it is restarted in the background. Never rejects.
   */
  async reload({ sources }: WithSources): Promise<void> {
    this.update(this.modules.apply(sources));
    await this.stopping;
    if (this.child === undefined) await this.start();
  }

  /** Stops the child and removes its directory. Never rejects. */
  async close(): Promise<void> {
    this.modules.close();
    await this.reload({});
    if (this.directory !== undefined) rmSync(this.directory, { recursive: true, force: true });
  }

  /** Asks the child to forget the results that no stream reads. */
  releaseMemory(): void {
    this.send({ type: 'memory low' });
  }

  private update(definition: SourcesDefinition | undefined): void {
    this.definition = definition;
    if (definition === undefined) this.stopChild();
    else this.send({ type: 'update', definition });
  }

  private send(message: ToSourcesProcess): void {
    // A failed send means that the child is exiting, which the `exit` event reports.
    if (this.child?.connected) this.child.send(message, () => {});
  }

  private async start(): Promise<void> {
    clearTimeout(this.restartTimer);
    const { definition } = this;
    if (definition === undefined) return;
    try {
      const { socket } = this;
      restoreDirectory(this.directory!);
      rmSync(socket, { force: true });
      // The definition contains secrets, so it is sent over the IPC channel and not as an argument.
      const child = fork(new URL('./process/main.js', import.meta.url), {
        execArgv: [],
        serialization: 'advanced',
        stdio: ['ignore', 'ignore', 'pipe', 'ipc'],
      });
      this.child = child;
      this.send({ type: 'start', socket, definition });
      await this.supervise(child);
    } catch (error) {
      this.restartLater((error as Error).message);
    }
  }

  /** Handles the events of a child. Resolves when the child is ready or has exited. */
  private supervise(child: ChildProcess): Promise<void> {
    const startedAt = performance.now();
    let missedPings = 0;
    const pings = setInterval(() => {
      if (++missedPings > MAX_MISSED_PINGS) child.kill('SIGKILL');
      else this.send({ type: 'ping' });
    }, PING_MS).unref();
    this.logErrorOutput(child);
    return new Promise((resolve) => {
      const ended = (reason: string) => {
        clearInterval(pings);
        this.onMemory({ used: 0, resident: 0 });
        resolve();
        if (this.child !== child) return;
        this.child = undefined;
        if (performance.now() - startedAt >= MAX_RESTART_MS) this.failures = 0;
        this.restartLater(missedPings > MAX_MISSED_PINGS ? 'unresponsive' : reason);
      };
      child.on('exit', (code, signal) => ended(signal ?? `exit code ${code}`));
      child.on('error', (error) => child.pid === undefined && ended(error.message));
      child.on('message', (message: FromSourcesProcess) => {
        missedPings = 0;
        if (message.type === 'memory' && this.child === child) this.onMemory(message.usage);
        if (message.type === 'log') this.log[message.level](message.fields, message.message);
        if (message.type !== 'ready') return;
        this.log.info({ pid: child.pid }, 'sources process started');
        resolve();
      });
    });
  }

  /** Logs the standard error of the child and its commands line by line, which keeps the log valid JSON. */
  private logErrorOutput({ stderr }: ChildProcess): void {
    let secrets: readonly string[] = [];
    const redact = (line: string) => {
      secrets = this.definition?.secrets ?? secrets;
      return withoutSecrets(line, secrets);
    };
    if (stderr)
      void readErrorOutput(stderr, redact, (text) => this.log.warn({ text }, 'error output of the sources process'));
  }

  private restartLater(reason: string): void {
    const delayMs = exponentialDelay(FIRST_RESTART_MS, MAX_RESTART_MS, this.failures++);
    this.log.error({ failure: 'sources_process', reason, delayMs }, 'sources process ended: restarting it');
    this.restartTimer = setTimeout(() => void this.start(), delayMs);
  }

  private stopChild(): void {
    const { child } = this;
    this.child = undefined;
    if (child?.pid === undefined) return;
    const timer = setTimeout(() => child.kill('SIGKILL'), STOP_MS);
    this.stopping = new Promise((resolve) => child.once('exit', resolve)).then(() => {
      clearTimeout(timer);
      // A process that a command left behind may still hold the pipe open.
      child.stderr?.destroy();
    });
    child.kill('SIGTERM');
  }
}

/** Creates the socket's directory, again if a cleaner of temporary files has removed it, and checks its owner. */
function restoreDirectory(directory: string): void {
  if (!existsSync(directory)) mkdirSync(directory, { mode: 0o700 });
  const stats = lstatSync(directory);
  if (!stats.isDirectory() || stats.uid !== (process.getuid?.() ?? stats.uid)) {
    throw new Error(`${directory} belongs to another user`);
  }
}
