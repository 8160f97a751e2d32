import { type SessionContext, Timer } from '@trunkline/proto/internal';

/**
 * Bounds of the time for decoding large reads in one event-loop iteration, in milliseconds. A consumer gets at most its
 * prefetch count per iteration, so short slices keep a fast publisher from building a backlog. A slice grows with the
 * previous iteration's other work, so that other traffic cannot starve AMQP publishers.
 */
const MIN_SLICE_MS = 0.2;
const MAX_SLICE_MS = 5;
/** Allowance for storing and delivering the decoded messages, which must not lengthen the next slice, in milliseconds. */
const OWN_WORK_MS = 2;
/** A read below this size is decoded at once, so that requests and acknowledgements do not wait behind bursts. */
const LARGE_READ = 4096;

export interface SlicedReader {
  decode(chunk: Uint8Array): void;
}

/** Spreads the decoding of many connections' bursts over time slices. The connections take turns. */
export class ReadSlices {
  /** The undecoded input of each connection, in round-robin order. */
  private readonly waiting = new Map<SlicedReader, Uint8Array[]>();
  private sliceMs = MIN_SLICE_MS;
  private spent = 0;
  /** Time of the current slice's first large read, or undefined if it has had none. */
  private startedAt: number | undefined = undefined;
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
    else if (this.spent < this.sliceMs) this.decode(reader, chunk);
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
    const start = clock.now();
    if (this.startedAt === undefined) this.begin(start);
    reader.decode(chunk);
    this.spent += clock.now() - start;
  }

  private begin(now: number): void {
    const { timers, afterInput } = this.context;
    this.startedAt = now;
    if (afterInput === undefined) timers.start(this.timer, 0);
    else afterInput(() => this.nextSlice());
  }

  private nextSlice(): void {
    const otherWork = this.context.clock.now() - this.startedAt! - this.spent;
    this.sliceMs = Math.min(MAX_SLICE_MS, Math.max(MIN_SLICE_MS, otherWork - OWN_WORK_MS));
    this.startedAt = undefined;
    this.spent = 0;
    for (const reader of this.waiting.keys()) {
      if (this.spent >= this.sliceMs) return;
      this.flush(reader);
    }
  }
}
