import { closeSync, fstatSync, mkdirSync, openSync, statSync } from 'node:fs';
import { dirname } from 'node:path';
import type { Log } from '@trunkline/proto';
import { LogOutput } from '@trunkline/proto/connect';

/** The file of the audit log. No line waits for its disk; what does not fit is counted in the log. */
export class AuditFile {
  private path: string | undefined = undefined;
  private fd = -1;
  private output: LogOutput | undefined = undefined;

  constructor(private readonly log: Log) {}

  /**
   * Called at the start and at each reload. A file that was moved away, as `logrotate` does, is made anew. One that cannot be
   * written stops nobody: the log says so.
   */
  use(path: string | undefined): void {
    if (path === this.path && (path === undefined || this.isThere(path))) return;
    const { fd, output } = this;
    // what is not written yet still needs its descriptor
    void output?.end().then((written) => written && closeSync(fd));
    this.path = path;
    this.output = undefined;
    if (path === undefined) return;
    try {
      mkdirSync(dirname(path), { recursive: true });
      this.fd = openSync(path, 'a', 0o600);
      const notify = (dropped: number) => this.log.warn({ file: path, dropped }, 'lines of the audit log were dropped');
      this.output = new LogOutput(notify, this.fd);
    } catch (error) {
      this.path = undefined;
      this.log.error({ file: path, error: (error as Error).message }, 'the audit log cannot be written');
    }
  }

  private isThere(path: string): boolean {
    const now = statSync(path, { throwIfNoEntry: false });
    return now !== undefined && now.ino === fstatSync(this.fd).ino;
  }

  readonly write = (line: string): void => this.output?.write(line);
}
