import { write } from 'node:fs';
import { isatty } from 'node:tty';
import { printable, printableJson, printableLines, printableMessage } from '@trunkline/proto/internal';
import { ByteBuffer } from './byte-buffer.js';

/** Number of buffered bytes above which writers should pause. */
const HIGH_WATER = 256 * 1024;
/**
 * An output buffer that has grown beyond this many bytes is released after writing, so that one large message does not
 * hold memory permanently.
 */
const MAX_SPARE_BYTES = 4 * 1024 * 1024;
const RETRY_MS = 5;

/** A callback, and the number of bytes of a write that precede it. */
interface Turn {
  readonly offset: number;
  run(): void;
}

/**
 * Writes to a file descriptor asynchronously, in order and completely. A blocked pipe neither stops heartbeats nor
 * truncates the output at exit. If the reader closes the pipe, the output closes silently.
 */
export class Output {
  closed = false;
  /** Data waiting to be written. This buffer is filled while the spare buffer is being written. */
  private waiting = new ByteBuffer();
  private spare = new ByteBuffer();
  private isTerminal: boolean | undefined;
  private writing = false;
  private waiters: (() => void)[] = [];
  /** Promises for the completion of the write in progress and of the next write. */
  private current: Written | undefined;
  private following: Written | undefined;
  private onClosed: () => void = () => {};
  /** The callbacks of `inTurn` for the write in progress and for the next write. */
  private currentTurns: Turn[] = [];
  private followingTurns: Turn[] = [];

  constructor(
    private readonly fd: number,
    private readonly failed: (error: Error) => void,
  ) {}

  /** Registers a callback that runs once when the output closes. */
  whenClosed(run: () => void): void {
    this.onClosed = run;
    if (this.closed) run();
  }

  get full(): boolean {
    return this.waiting.size >= HIGH_WATER;
  }

  /** Resolves when the buffer has space for more data. */
  drained(): Promise<void> {
    if (!this.full || this.closed) return Promise.resolve();
    return new Promise((resolve) => {
      this.waiters.push(resolve);
    });
  }

  /**
   * Resolves to true when all data buffered so far has been written, or to false if the output closes first. Callers
   * that wait for the same write share one promise.
   */
  written(): Promise<boolean> {
    if (this.closed) return NEVER_WRITTEN;
    if (this.waiting.size > 0) {
      this.following ??= new Written();
      return this.following.promise;
    }
    if (!this.writing) return ALL_WRITTEN;
    this.current ??= new Written();
    return this.current.promise;
  }

  /** Writes one line of text. Control characters are escaped, because the text may come from other processes. */
  line(text: string): void {
    this.write(`${printable(text)}\n`);
  }

  /** Like `line`, but keeps the line breaks. */
  lines(text: string): void {
    this.write(`${printableLines(text)}\n`);
  }

  /** Writes JSON and a line break. For a terminal, control characters are escaped without changing the values. */
  json(text: string): void {
    this.isTerminal ??= isatty(this.fd);
    this.write(`${this.isTerminal ? printableJson(text) : text}\n`);
  }

  /** Buffers a copy of `part` for writing. */
  write(part: string | Uint8Array): void {
    if (this.closed || part.length === 0) return;
    this.waiting.write(part);
    if (!this.writing) this.next();
  }

  /** Calls `run` after the data buffered so far has been written, and before any later data is. */
  inTurn(run: () => void): void {
    if (this.closed || !this.writing) run();
    else this.followingTurns.push({ offset: this.waiting.size, run });
  }

  private next(): void {
    const written = this.waiting;
    this.waiting = this.spare;
    this.spare = written;
    this.writing = true;
    this.current = this.following;
    this.following = undefined;
    for (const resolve of this.waiters.splice(0)) resolve();
    if (this.followingTurns.length > 0) this.currentTurns = this.followingTurns.splice(0);
    this.send(written.bytes, 0);
  }

  private send(bytes: Uint8Array, offset: number): void {
    const turns = this.currentTurns;
    while (turns[0]?.offset === offset) turns.shift()!.run();
    if (offset === bytes.length) {
      this.sent();
      return;
    }
    write(this.fd, bytes, offset, (turns[0]?.offset ?? bytes.length) - offset, null, (error, written) => {
      if (error === null) this.send(bytes, offset + written);
      // Retry on EAGAIN, which occurs if another process has made the shared file descriptor non-blocking.
      else if (error.code === 'EAGAIN') setTimeout(() => this.send(bytes, offset), RETRY_MS);
      else this.end(error);
    });
  }

  private sent(): void {
    if (this.spare.capacity > MAX_SPARE_BYTES) this.spare = new ByteBuffer();
    this.spare.clear();
    this.current?.settle(true);
    this.current = undefined;
    if (this.waiting.size > 0 || this.followingTurns.length > 0) this.next();
    else this.writing = false;
  }

  private end(error: NodeJS.ErrnoException): void {
    this.closed = true;
    this.waiting.clear();
    for (const resolve of this.waiters.splice(0)) resolve();
    this.current?.settle(false);
    this.following?.settle(false);
    for (const { run } of [...this.currentTurns.splice(0), ...this.followingTurns.splice(0)]) run();
    if (error.code !== 'EPIPE') this.failed(error);
    this.onClosed();
  }
}

const ALL_WRITTEN = Promise.resolve(true);
const NEVER_WRITTEN = Promise.resolve(false);

class Written {
  settle: (written: boolean) => void = () => {};
  readonly promise = new Promise<boolean>((resolve) => {
    this.settle = resolve;
  });
}

/** A temporary line at the bottom of the terminal, such as a progress line. */
export interface StatusLine {
  erase(): void;
}

let statusLine: StatusLine | undefined;

/** Registers the status line, which is erased before anything else is written to standard error. */
export function setStatusLine(line: StatusLine | undefined): void {
  statusLine = line;
}

/** Writes lines to standard error. Control characters are escaped, because the text may come from other processes. */
export function note(lines: string): void {
  statusLine?.erase();
  process.stderr.write(`${printableLines(lines)}\n`);
}

/** Writes a message to standard error, prefixed with the program name. */
export function printError(message: string): void {
  note(`trunkline: ${printableMessage(message)}`);
}

export const stdout = new Output(1, (error) => {
  printError(`cannot write the output: ${error.message}`);
  process.exitCode = 1;
});
