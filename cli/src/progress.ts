import { fstatSync } from 'node:fs';
import { bytesText, exactText } from '@trunkline/dispatcher/internal/words';
import { setStatusLine } from './output.js';

const REDRAW_MS = 250;
/** Number of samples over which the rate is averaged (two seconds). */
const RATE_SAMPLES = 8;
const ERASE = '\r\x1b[K';

/** The subset of a TTY stream that `Progress` uses. */
export interface Terminal {
  readonly isTTY?: boolean;
  readonly columns?: number;
  write(text: string): unknown;
}

/** A progress line on standard error, erased when the work ends. Does nothing if standard error is not a terminal. */
export class Progress {
  private readonly timer: NodeJS.Timeout | undefined;
  private readonly samples: { readonly time: number; readonly count: number }[] = [];
  private shown = false;

  /**
   * @param count Returns the number of completed items, from which the rate is computed.
   * @param text Returns the line to show, given a formatted rate such as `1,234/s`.
   */
  constructor(
    private readonly count: () => number,
    private readonly text: (rate: string) => string,
    private readonly terminal: Terminal = process.stderr,
  ) {
    if (terminal.isTTY !== true || process.env.TERM === 'dumb') return;
    setStatusLine(this);
    this.sample();
    this.timer = setInterval(() => this.draw(), REDRAW_MS);
  }

  /** Whether the progress line is drawn on a terminal. */
  get active(): boolean {
    return this.timer !== undefined;
  }

  erase(): void {
    if (this.shown) this.terminal.write(ERASE);
    this.shown = false;
  }

  stop(): void {
    if (this.timer === undefined) return;
    clearInterval(this.timer);
    setStatusLine(undefined);
    this.erase();
  }

  private sample(): void {
    this.samples.push({ time: performance.now(), count: this.count() });
    if (this.samples.length > RATE_SAMPLES + 1) this.samples.shift();
  }

  private draw(): void {
    this.sample();
    const first = this.samples[0]!;
    const last = this.samples.at(-1)!;
    const rate = ((last.count - first.count) * 1000) / Math.max(1, last.time - first.time);
    // Truncate to the terminal width, because a wrapped line could not be erased completely.
    const line = this.text(`${exactText(Math.round(rate))}/s`).slice(0, (this.terminal.columns || 80) - 1);
    this.terminal.write(`${ERASE}${line}`);
    this.shown = true;
  }
}

/** The progress line of a command that processes a known number of bytes. */
export class TransferProgress {
  private state = { phase: 'starting', bytes: 0, total: 0 };
  /** Bytes processed in all phases. */
  private processed = 0;
  private readonly line: Progress;

  constructor(command: string, terminal?: Terminal) {
    const text = (rate: string) => {
      const { phase, bytes, total } = this.state;
      const percent = Math.floor((100 * bytes) / Math.max(1, total));
      return `${command}: ${phase}, ${bytesText(bytes)} of ${bytesText(total)} (${percent}%), ${rate.replace('/', ' MiB/')}`;
    };
    this.line = new Progress(() => this.processed / 1024 ** 2, text, terminal);
  }

  readonly update = (phase: string, bytes: number, total: number): void => {
    this.processed += bytes - (phase === this.state.phase ? this.state.bytes : 0);
    this.state = { phase, bytes, total };
  };

  stop(): void {
    this.line.stop();
  }
}

/** Returns the size of the regular file behind a descriptor, or undefined for pipes and terminals. */
export function fileSize(fd: number): number | undefined {
  try {
    const target = fstatSync(fd);
    return target.isFile() ? target.size : undefined;
  } catch {
    return undefined;
  }
}
