import { Buffer } from 'node:buffer';
import { closeSync, fstatSync, mkdirSync, openSync, statSync } from 'node:fs';
import { dirname } from 'node:path';
import { LogOutput } from '@trunkline/proto/internal/connect';

/**
 * One opened audit file. A write to a deleted file succeeds, so each line is kept until it is known to be in a file that
 * still exists.
 */
export class AuditOutput {
  private readonly fd: number;
  private readonly output: LogOutput;
  private unconfirmed: string[] = [];
  private hasDropped = false;

  /**
   * @param onDrained Called with the number of lines that a full buffer has dropped, once it has drained.
   * @throws Error if the file cannot be opened.
   */
  constructor(
    private readonly path: string,
    onDrained: (dropped: number) => void,
  ) {
    mkdirSync(dirname(path), { recursive: true });
    this.fd = openSync(path, 'a', 0o600);
    this.output = new LogOutput(onDrained, this.fd);
    this.output.onDropped = () => {
      this.hasDropped = true;
    };
  }

  /** The reason why the last write failed, until a write succeeds. */
  get error(): string | undefined {
    return this.output.error;
  }

  /** Whether the disk does not respond, so that a synchronous call would block too. */
  get isStuck(): boolean {
    return this.output.stuck;
  }

  get hasUnconfirmed(): boolean {
    return this.unconfirmed.length > 0;
  }

  /** Whether the path still names this file. */
  get isAtPath(): boolean {
    try {
      const [named, open] = [statSync(this.path), fstatSync(this.fd)];
      return named.ino === open.ino && named.dev === open.dev;
    } catch {
      return false;
    }
  }

  get isDeleted(): boolean {
    try {
      const stats = fstatSync(this.fd);
      return stats.isFile() && stats.nlink === 0 && !this.isAtPath;
    } catch {
      return true;
    }
  }

  /** Returns false if the buffer is full. */
  write(line: string): boolean {
    this.hasDropped = false;
    this.output.write(line);
    if (!this.hasDropped) this.unconfirmed.push(line);
    return !this.hasDropped;
  }

  /** Forgets the lines that have been written. Returns them if the file has been deleted since. */
  confirm(): string[] {
    const written = this.unconfirmed;
    this.unconfirmed = written.splice(written.length - this.countUnwritten());
    return this.isDeleted ? written : [];
  }

  /** Returns the lines that another file must get in place of this one. */
  handOver(): string[] {
    const lost = this.confirm();
    if (this.error === undefined && !this.isStuck && !this.isDeleted) return [];
    this.output.discard();
    return [...lost, ...this.unconfirmed.splice(0)];
  }

  /** Waits briefly for the buffered lines, and resolves with the number of those that remain unwritten. */
  async close(): Promise<number> {
    if (await this.output.close()) closeSync(this.fd);
    return this.countUnwritten();
  }

  private countUnwritten(): number {
    const { unconfirmed } = this;
    let count = 0;
    for (let bytes = this.output.unwritten; bytes > 0 && count < unconfirmed.length;)
      bytes -= Buffer.byteLength(unconfirmed[unconfirmed.length - ++count]!);
    return count;
  }
}
