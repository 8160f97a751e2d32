import { type SessionContext, Timer } from '@trunkline/proto';

/**
 * Time after which further large reads wait for the next event-loop iteration, in milliseconds. A consumer receives at
 * most one prefetch window per iteration, so long slices would let a publisher build a backlog that consumers could
 * otherwise keep up with.
 */
const SLICE_MS = 0.2;
/** A read below this size is decoded at once, so that requests and acknowledgements do not wait behind bursts. */
const LARGE_READ = 4096;

export interface SlicedReader {
  decode(chunk: Uint8Array): void;
}

/** Spreads the decoding of many connections' bursts over time slices. The connections take turns. */
export class ReadSlices {
  /** The undecoded input of each connection, in round-robin order. */
  private readonly waiting = new Map<SlicedReader, Uint8Array[]>();
  private spent = 0;
  private isScheduled = false;
  private readonly timer = new Timer({ onTimer: () => this.nextSlice() });

  constructor(private readonly context: Pick<SessionContext, 'timers' | 'clock' | 'afterInput'>) {}

  /** Whether a connection has undecoded input. If so, it should not read more. */
  holds(reader: SlicedReader): boolean {
    return this.waiting.has(reader);
  }

  submit(reader: SlicedReader, chunk: Uint8Array): void {
    const chunks = this.waiting.get(reader);
    if (chunks !== undefined) chunks.push(chunk);
    else if (chunk.length < LARGE_READ) reader.decode(chunk);
    else if (this.spent < SLICE_MS) this.decode(reader, chunk);
    else this.waiting.set(reader, [chunk]);
  }

  /** Decodes the waiting input of a connection now. */
  flush(reader: SlicedReader): void {
    const chunks = this.waiting.get(reader);
    if (chunks === undefined) return;
    this.waiting.delete(reader);
    this.decode(reader, chunks.length === 1 ? chunks[0]! : Buffer.concat(chunks));
  }

  private decode(reader: SlicedReader, chunk: Uint8Array): void {
    const { clock } = this.context;
    if (!this.isScheduled) this.schedule();
    const start = clock.now();
    reader.decode(chunk);
    this.spent += clock.now() - start;
  }

  private schedule(): void {
    const { timers, afterInput } = this.context;
    this.isScheduled = true;
    if (afterInput === undefined) timers.start(this.timer, 0);
    else afterInput(() => this.nextSlice());
  }

  private nextSlice(): void {
    this.isScheduled = false;
    this.spent = 0;
    for (const reader of this.waiting.keys()) {
      if (this.spent >= SLICE_MS) return;
      this.flush(reader);
    }
  }
}
