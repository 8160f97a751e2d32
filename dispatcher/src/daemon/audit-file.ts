import type { Log } from '@trunkline/proto';
import { type AuditTrail, MERGE_WINDOW_MS } from '../access/audit.js';
import type { Configuration } from '../routing/configuration.js';
import { AuditOutput } from './audit-output.js';
import type { Part } from './parts.js';

/** Time after a line at which the file is checked for having been moved or deleted, in milliseconds. */
const CHECK_MS = 1000;

/**
 * Writes the audit log file without blocking, and follows its path through rotations. A file that cannot be opened is
 * listed as a problem and does not stop the dispatcher.
 */
export class AuditFile implements Part {
  /** Number of lines that were lost because the file was not open or could not be written. */
  dropped = 0;
  private path: string | undefined = undefined;
  private output: AuditOutput | undefined = undefined;
  private openError: string | undefined = undefined;
  private trail: AuditTrail | undefined = undefined;
  private flushTimer: NodeJS.Timeout | undefined = undefined;
  private checkTimer: NodeJS.Timeout | undefined = undefined;

  constructor(private readonly log: Log) {}

  /** Connects the audit log whose lines `write` receives. */
  attach(trail: AuditTrail): void {
    this.trail = trail;
    trail.fileError = () => this.openError ?? this.output?.error;
  }

  /** Opens the configured file, at startup and on each reload. */
  reload({ auditFile: path }: Configuration): void {
    if (path !== this.path) void this.moveTo(path);
    else this.reopen();
  }

  /**
   * Recreates a file that was moved away, for example by `logrotate`, or that could not be opened.
   * @param isRequested False for a periodic check, which can precede the new file that a rotation is about to create.
   */
  reopen(isRequested = true): void {
    if (this.path === undefined || this.output?.isStuck === true) return;
    if (this.output?.isAtPath === true) this.openError = undefined;
    else void this.moveTo(this.path, !isRequested && this.output?.isDeleted === false);
  }

  /** Closes the file once the buffered lines have been written. */
  async close(): Promise<void> {
    this.trail?.flush();
    if (this.output?.hasUnconfirmed === true) this.verify();
    const { output, path } = this;
    this.path = this.output = this.openError = undefined;
    clearTimeout(this.flushTimer);
    clearTimeout(this.checkTimer);
    this.reportLoss((await output?.close()) ?? 0, path);
  }

  readonly write = (line: string): void => {
    if (this.path === undefined) return;
    if (this.output?.write(line) !== true) this.dropped++;
    this.scheduleCheck();
    // Write the entry's final count without waiting for another event, which may never come.
    clearTimeout(this.flushTimer);
    this.flushTimer = setTimeout(() => this.trail?.flush(), MERGE_WINDOW_MS + 10).unref();
  };

  private scheduleCheck(): void {
    this.checkTimer ??= setTimeout(() => {
      this.checkTimer = undefined;
      this.verify();
    }, CHECK_MS).unref();
  }

  private verify(): void {
    this.reopen(false);
    const { output } = this;
    if (output === undefined) return;
    if (!output.isStuck) for (const line of output.confirm()) this.write(line);
    if (output.hasUnconfirmed) this.scheduleCheck();
  }

  private async moveTo(path: string | undefined, isOptional = false): Promise<void> {
    this.trail?.flush();
    const { output: previous, path: previousPath } = this;
    const next = this.open(path, isOptional);
    // A renamed file is better than none.
    if (next === undefined && path === previousPath && previous?.isDeleted === false) return;
    this.path = path;
    this.output = next;
    if (previous === undefined) return;
    const lines = previous.handOver();
    if (next === undefined) this.reportLoss(lines.length, previousPath);
    else for (const line of lines) this.write(line);
    this.reportLoss(await previous.close(), previousPath);
  }

  private open(file: string | undefined, isOptional: boolean): AuditOutput | undefined {
    const { log, openError: previousError } = this;
    this.openError = undefined;
    if (file === undefined) return undefined;
    try {
      return new AuditOutput(file, (dropped) =>
        log.warn({ file, dropped }, 'dropped audit log lines because the file could not be written fast enough'),
      );
    } catch (error) {
      this.openError = isOptional ? previousError : (error as Error).message;
      if (this.openError !== previousError) log.error({ file, error: this.openError }, 'cannot write the audit log');
      return undefined;
    }
  }

  private reportLoss(dropped: number, file: string | undefined): void {
    if (dropped === 0) return;
    this.dropped += dropped;
    this.log.error({ file, dropped }, 'the audit file was closed before all its lines could be written');
  }
}
