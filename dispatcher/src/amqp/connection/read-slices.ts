import { type Clock, Timer, type Timers } from '@trunkline/proto';

/** Time after which further large reads wait for the next event-loop iteration, in milliseconds. */
const SLICE_MS = 5;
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
  private readonly timer = new Timer({ onTimer: () => this.nextSlice() });

  constructor(private readonly context: { readonly timers: Timers; readonly clock: Clock }) {}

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
    const { timers, clock } = this.context;
    if (!this.timer.active) timers.start(this.timer, 0);
    const start = clock.now();
    reader.decode(chunk);
    this.spent += clock.now() - start;
  }

  private nextSlice(): void {
    this.spent = 0;
    for (const reader of this.waiting.keys()) {
      if (this.spent >= SLICE_MS) return;
      this.flush(reader);
    }
  }
}
