import type { RecordDefinition } from '../../table/service.js';

/** Heap size of a buffered response's objects, in bytes. */
const RESPONSE_OVERHEAD = 256;

/** Consecutive responses of one stream on their way into a queue or exchange. */
export interface RecordedBatch {
  readonly code: number;
  readonly params: string;
  readonly record: RecordDefinition;
  readonly messages: readonly Uint8Array[];
  /** Returns the provider's flow-control credit. Undefined once that has happened. */
  release: (() => void) | undefined;
}

/**
 * - `flowing`: batches are sent as they come.
 * - `stalled`: the home has failed or moved, so they wait.
 * - `probing`: only the oldest has been sent, so that no other can overtake it at a home that is still opening.
 */
type State = 'flowing' | 'stalled' | 'probing';

const sizeOf = ({ messages }: RecordedBatch): number =>
  messages.reduce((sum, { length }) => sum + length + RESPONSE_OVERHEAD, 0);

function release(batch: RecordedBatch): void {
  batch.release?.();
  batch.release = undefined;
}

/** Keeps the recorded responses for one home in order until they are stored, and repeats them after a failure. */
export class RecordingBacklog {
  state: State = 'flowing';
  bytes = 0;
  readonly batches = new Set<RecordedBatch>();
  private inFlight = 0;

  /** @param store Resolves with false if the batch has to be sent again. Never rejects. */
  constructor(private readonly store: (batch: RecordedBatch) => Promise<boolean>) {}

  add(batch: RecordedBatch): void {
    this.batches.add(batch);
    this.bytes += sizeOf(batch);
    if (this.state === 'flowing') void this.send(batch);
    else if (this.state === 'stalled') release(batch);
  }

  remove(batch: RecordedBatch): void {
    if (this.batches.delete(batch)) this.bytes -= sizeOf(batch);
    release(batch);
  }

  /** A missing home must not slow the provider down, because live streams continue without it. */
  stall(): void {
    if (this.state === 'stalled') return;
    this.state = 'stalled';
    for (const batch of this.batches) release(batch);
  }

  /** Tries again, unless answers of the previous attempt are outstanding. */
  resume(): void {
    const [oldest] = this.batches;
    if (this.state !== 'stalled' || this.inFlight > 0 || oldest === undefined) return;
    this.state = 'probing';
    void this.send(oldest);
  }

  private async send(batch: RecordedBatch): Promise<void> {
    this.inFlight++;
    const isSettled = await this.store(batch);
    this.inFlight--;
    if (!isSettled) {
      this.stall();
      return;
    }
    this.remove(batch);
    if (this.state !== 'probing') return;
    this.state = 'flowing';
    for (const next of [...this.batches]) void this.send(next);
  }
}
