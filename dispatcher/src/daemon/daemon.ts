import { type Lenient, TrunklineError } from '@trunkline/proto';
import type { LogOutput } from '@trunkline/proto/internal/connect';
import { checkCertificates, readCertificates } from '../config/certificates.js';
import { checkHandlerModules } from '../config/check-handlers.js';
import { FileWatcher } from '../config/file-watcher.js';
import {
  type ConfigurationOrigin,
  type ContractConfiguration,
  type EmbeddedConfiguration,
  fileOrigin,
  objectOrigin,
} from '../config/origin.js';
import type { ConfigurationProblem } from '../config/problems.js';
import type { ConfigurationSnapshot } from '../config/snapshot.js';
import { writtenConfiguration } from '../config/written.js';
import { SerialQueue } from '../core/serial-queue.js';
import type { DaemonState, Dispatcher, ReloadOptions, ReloadReport, StopReport } from '../dispatcher.js';
import type { Configuration } from '../routing/configuration.js';
import { isOpen } from '../routing/plan/clients.js';
import { type Effect, refuseTogether } from '../routing/plan/effect.js';
import { queueChanges } from '../routing/queue-diff.js';
import { dispatcherVersion } from '../version.js';
import { createLog, type DaemonLog } from './log.js';
import { Parts } from './parts.js';
import type { PinoLogger } from './pino-logger.js';
import { trimAfterStartup } from './process-memory.js';
import { createReloadDigest, OutdatedPreview } from './reload-digest.js';
import { type Running, startParts } from './start-parts.js';

export interface DaemonOptions {
  /** Path of the configuration file, which is reread on every reload. */
  readonly file: string;
  /** The logger. By default, the daemon writes JSON lines to standard error. */
  readonly log?: DaemonLog;
  /** @internal The destination of `log`. Pass it to have dropped log lines counted in the dispatcher's statistics. */
  readonly output?: LogOutput;
}

/** Options for starting a daemon without a configuration file. */
export interface EmbeddedOptions extends Omit<DaemonOptions, 'file'> {
  /** The configuration, which is read again on every reload. */
  readonly configuration: EmbeddedConfiguration;
  /** The directory that relative paths in the configuration refer to. Default: the current directory. */
  readonly directory?: string;
}

/** Options for starting a daemon from a configuration object that has `contracts`. */
export interface ContractOptions extends Omit<EmbeddedOptions, 'configuration'> {
  /** The configuration, which is read again on every reload. */
  readonly configuration: ContractConfiguration;
}

type ObjectOptions = EmbeddedOptions | ContractOptions;
type StartOptions = DaemonOptions | ObjectOptions;

/** Runs a dispatcher from a configuration, together with its transports, HTTP and AMQP listeners, and logs. */
export class Daemon {
  readonly dispatcher: Dispatcher;
  private readonly reloads = new SerialQueue();
  private readonly digestOf = createReloadDigest();
  /** The problems with changed key files that were logged last. */
  private keyFileProblems = '';
  private stopped: Promise<StopReport> | undefined = undefined;

  private constructor(
    private readonly origin: ConfigurationOrigin,
    private snapshot: ConfigurationSnapshot,
    /** The pino logger, or the logger that was passed to `start`, which may have only the methods of `DaemonLog`. */
    readonly log: PinoLogger,
    private readonly running: Running,
    private readonly parts: Parts,
  ) {
    this.dispatcher = running.dispatcher;
    this.dispatcher.reloader.warnings = snapshot.loaded.warnings.length;
    const watcher = new FileWatcher(
      () => this.snapshot.keyFiles,
      (paths) => this.reloads.run(() => this.renewKeyFiles(paths)),
    );
    parts.add({ reload: () => watcher.update(), close: () => watcher.stop() }).reload();
  }

  /**
   * Reads the configuration file or object and starts the dispatcher. Resolves once all listeners are open.
   * @throws ConfigurationError if the configuration is invalid.
   * @throws TrunklineError ADDRESS_IN_USE or ADDRESS_INVALID if a listener cannot be opened, CONFIG_INVALID if a module
   * cannot be loaded, CONFIG_INVALID or OPTION_INVALID if the configuration would delete stored messages, or
   * STORE_DAMAGED, STORE_LOCKED, STORE_FULL or STORE_FAILED if the store cannot be opened.
   */
  static async start(options: Lenient<StartOptions>): Promise<Daemon> {
    const origin = originOf(options);
    const { file } = origin;
    const { log, output } = logOf(options);
    const snapshot = await origin.read();
    const { configuration, warnings } = snapshot.loaded;
    log.level = configuration.log.level;
    logWarnings(log, file, [...warnings, ...(await checkCertificates(configuration))]);
    let daemon: Daemon | undefined;
    const parts = new Parts(log);
    parts.add({
      reload(next: Configuration) {
        log.level = next.log.level;
      },
      async close() {
        await daemon?.logStop();
        if (options.log === undefined) await output?.close();
      },
    });
    const reread = (dryRun: boolean, terms?: ReloadOptions) => {
      if (daemon === undefined)
        throw new TrunklineError('CONFIG_INVALID', 'the dispatcher is still starting', { retryable: true });
      return dryRun ? daemon.planReload(terms) : daemon.reloadOrThrow(terms);
    };
    const state: DaemonState = {
      readWritten: () => writtenConfiguration((daemon?.snapshot ?? snapshot).bytes),
      readCertificates: () => readCertificates(daemon?.dispatcher.configuration ?? configuration),
    };
    try {
      const running = await startParts(parts, { configuration, file, log, output, state, reread });
      daemon = new Daemon(origin, snapshot, log as PinoLogger, running, parts);
    } catch (error) {
      await parts.close();
      throw error;
    }
    trimAfterStartup();
    const queues = configuration.queues.length;
    const services = configuration.services.length + queues;
    log.info({ file, services, queues, pid: process.pid }, 'dispatcher started');
    daemon.dispatcher.core.timeline.add('info', 'start', `dispatcher ${dispatcherVersion} started`);
    return daemon;
  }

  /** The first listen address, with the port that was actually bound. Empty after the daemon has stopped. */
  get address(): string {
    return this.dispatcher.addresses[0] ?? '';
  }

  /** The URL of the HTTP port, with the port that was actually bound. Undefined if `http` is not configured. */
  get httpAddress(): string | undefined {
    return this.dispatcher.httpAddress;
  }

  /**
   * The link to the console. Without `access` or `tokens`, it ends in `#token=` and the generated admin token, so keep it
   * out of logs. Undefined if `http` is not configured.
   */
  get consoleUrl(): string | undefined {
    if (this.httpAddress === undefined) return undefined;
    const { adminToken } = this.running;
    const hasToken = adminToken !== undefined && isOpen(this.dispatcher.configuration);
    return `${this.httpAddress}/${hasToken ? `#token=${adminToken}` : ''}`;
  }

  /** Like `reloadOrThrow`, but never rejects. Resolves with undefined if the reload failed. */
  reload(): Promise<ReloadReport | undefined> {
    return this.reloadOrThrow().catch(() => undefined);
  }

  /**
   * Rereads the configuration file, applies it atomically and logs the outcome. Concurrent reloads run one at a time.
   * @throws ConfigurationError if the file is invalid.
   * @throws TrunklineError CONFIG_INVALID or OPTION_INVALID if the change needs a restart, turns authentication off,
   * would delete stored messages or give them to a different queue, or does not match `digest`; or SHUTTING_DOWN.
   */
  reloadOrThrow(options: Lenient<ReloadOptions> = {}): Promise<ReloadReport> {
    this.parts.reopen();
    return this.reloads.run(() => this.reloadNow(options));
  }

  /**
   * Dry run of `reloadOrThrow`: reports what a reload would change, without applying or logging anything. Throws the
   * same errors as `reloadOrThrow`.
   */
  async planReload(options: Lenient<ReloadOptions> = {}): Promise<ReloadReport> {
    const snapshot = await this.read(options);
    await this.prepare(snapshot.loaded.configuration, options);
    const { configuration, warnings } = snapshot.loaded;
    const ofFiles = [...(await checkHandlerModules(configuration)), ...(await checkCertificates(configuration))];
    const report = withWarnings(this.running.plan(configuration, options), [...warnings, ...ofFiles]);
    return { ...report, digest: this.digestOf(this.snapshot, snapshot) };
  }

  private async read({ digest }: Lenient<ReloadOptions>): Promise<ConfigurationSnapshot> {
    const snapshot = await this.origin.read();
    if (digest === undefined || digest === this.digestOf(this.snapshot, snapshot)) return snapshot;
    throw new OutdatedPreview();
  }

  /** Does the slow work of a reload. Rejects with all reasons to refuse it. */
  private async prepare(next: Configuration, options: Lenient<ReloadOptions>): Promise<void> {
    const { reloader } = this.dispatcher;
    await this.parts.prepare(next);
    await refuseTogether([
      ...this.parts.checksOf(next),
      () => reloader.prepare(next, options),
      () => reloader.check(next, options),
    ]);
  }

  private async reloadNow(options: Lenient<ReloadOptions>): Promise<ReloadReport> {
    const { reloader } = this.dispatcher;
    try {
      const snapshot = await this.read(options);
      logWarnings(this.log, this.origin.file, snapshot.loaded.warnings);
      await this.prepare(snapshot.loaded.configuration, options);
      const report = await this.apply(snapshot, options);
      reloader.refusedAt = undefined;
      return withWarnings(report, snapshot.loaded.warnings);
    } catch (error) {
      if (error instanceof OutdatedPreview) {
        this.log.info({}, `reload: ${error.message}`);
        throw error;
      }
      reloader.refusedAt = Date.now();
      const problems = error instanceof Error && 'problems' in error ? error.problems : undefined;
      this.log.error(
        { problems, error: (error as Error).message },
        'reload: refused, keeping the previous configuration',
      );
      this.dispatcher.core.timeline.add('warning', 'reload', 'a configuration reload was refused');
      throw error;
    }
  }

  private async apply(snapshot: ConfigurationSnapshot, options: Lenient<ReloadOptions> = {}): Promise<ReloadReport> {
    const { configuration } = snapshot.loaded;
    // Shutdown may have started while the file was being read.
    if (this.stopped !== undefined) throw new TrunklineError('SHUTTING_DOWN', 'the dispatcher is stopping');
    for (const check of this.parts.checksOf(configuration)) check();
    this.dispatcher.reloader.check(configuration, options);
    const report = this.running.reload(configuration, options);
    this.snapshot = snapshot;
    this.dispatcher.reloader.warnings = snapshot.loaded.warnings.length;
    this.dispatcher.core.timeline.add('info', 'reload', 'configuration reloaded');
    await this.parts.reload(this.dispatcher.configuration);
    await this.dispatcher.core.bulkTasks.settled();
    const { diff, removed, ended, moved } = report;
    const changes = { services: summary(diff), queues: queueChanges(report.queues), live: diff.live };
    if (diff.unchanged) this.log.info({}, 'reload: no change');
    else this.log.info({ ...changes, removed, ended, moved }, 'reload: applied');
    this.dispatcher.reloader.logEffects(report.effects ?? []);
    if (diff.restart.length > 0) this.log.warn({ restart: diff.restart }, 'reload: some changes need a restart');
    const expiring = await checkCertificates(configuration);
    logWarnings(this.log, this.origin.file, expiring);
    return withWarnings(report, expiring);
  }

  /** Applies changed certificates and key files. Resolves with false if a file should be read again. Never rejects. */
  private async renewKeyFiles(paths: readonly string[]): Promise<boolean> {
    try {
      const { snapshot, accepted, problems, incomplete } = this.snapshot.renew(paths);
      if (problems.length > 0 && problems.join() !== this.keyFileProblems) {
        this.dispatcher.core.log.warn(
          { failure: 'keys', problems },
          'a changed key file cannot be used yet: keeping its previous contents',
        );
      }
      this.keyFileProblems = problems.join();
      if (accepted.length > 0) {
        this.log.info({ files: accepted }, 'key files changed: reloading them');
        await this.apply(snapshot);
      }
      return !incomplete;
    } catch (error) {
      this.dispatcher.core.log.error(
        { failure: 'keys', error: (error as Error).message },
        'reloading the changed key files failed',
      );
      return true;
    }
  }

  /** Shuts down gracefully within the `drain` timeout and logs any undelivered data. Never rejects. */
  stop(): Promise<StopReport> {
    this.stopped ??= this.stopNow();
    return this.stopped;
  }

  /** Stops the daemon at the end of an `await using` block. */
  async [Symbol.asyncDispose](): Promise<void> {
    await this.stop();
  }

  private async stopNow(): Promise<StopReport> {
    this.log.info({}, 'stopping');
    await this.parts.close();
    return this.dispatcher.stop();
  }

  private async logStop(): Promise<void> {
    const report = await this.dispatcher.stop();
    this.log[report.undeliveredBytes > 0 ? 'warn' : 'info'](report, 'dispatcher stopped');
  }
}

/** @throws TrunklineError OPTION_INVALID */
function originOf(options: Lenient<StartOptions>): ConfigurationOrigin {
  const { file, configuration, directory }: Lenient<Partial<DaemonOptions & ObjectOptions>> = options;
  if (configuration === undefined && file !== undefined) return fileOrigin(file);
  if (configuration !== undefined && file === undefined) return objectOrigin(configuration, directory);
  throw new TrunklineError('OPTION_INVALID', 'pass either the option file or the option configuration');
}

function logWarnings(log: DaemonLog, ownFile: string | undefined, warnings: readonly ConfigurationProblem[]): void {
  for (const { file = ownFile, path, message } of warnings) log.warn({ file, path }, message);
}

function withWarnings(report: ReloadReport, problems: readonly ConfigurationProblem[]): ReloadReport {
  const warnings = problems.map(
    ({ file, path, message }): Effect => ({
      kind: 'warning',
      text: `${file === undefined ? '' : `${file}: `}${path}: ${message}`,
    }),
  );
  return { ...report, effects: [...(report.effects ?? []), ...warnings] };
}

function summary({ services }: ReloadReport['diff']): object {
  return {
    added: services.added.map(({ name }) => name),
    removed: services.removed.map(({ name }) => name),
    changed: services.changed.map(({ after, fields }) => ({ name: after.name, fields })),
  };
}

/** Returns the caller's logger, or creates the default logger. */
export function logOf({ log, output }: Lenient<Omit<DaemonOptions, 'file'>>): {
  readonly log: DaemonLog;
  readonly output?: LogOutput | undefined;
} {
  return log === undefined ? createLog() : { log, output };
}
