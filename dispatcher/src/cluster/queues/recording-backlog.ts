import { Fifo } from '@trunkline/proto/internal';
import type { RecordDefinition } from '../../routing/service.js';
import type { LossReason, RecordedPost } from '../../streams/recorder.js';

/** Heap size of a buffered response's objects, in bytes. */
const RESPONSE_OVERHEAD = 256;
/** Maximum size of the responses that wait for one home without backpressure, in bytes. */
const MAX_BACKLOG = 16 * 1024 * 1024;

/** Consecutive responses of one stream on their way into a queue or exchange. */
export interface RecordedBatch {
  readonly code: number;
  readonly params: string;
  readonly record: RecordDefinition;
  readonly messages: readonly Uint8Array[];
  /** The marker that is sent before the messages, if any. */
  readonly writer: Uint8Array | undefined;
  /** Whether the batch holds tombstones that this node has derived from a stream of another owner. */
  readonly isDerived: boolean;
  /** Whether the batch holds a marker. It is never given up, because a late gap is better than none. */
  readonly isMarker: boolean;
  /** Set if the batch holds a posted event. */
  readonly post: RecordedPost | undefined;
  /** The latest revision of the lease store that this node had read when the responses arrived. */
  revision: number;
  /** Returns the provider's flow-control credit. Undefined once that has happened. */
  release: (() => void) | undefined;
}

export interface BacklogEvents {
  /** Stores batches of one service. Resolves with false if they have to be sent again. Never rejects. */
  store(batches: readonly RecordedBatch[]): Promise<boolean>;
  /** Called when a batch has left the backlog, with a reason if it was discarded. */
  removed(batch: RecordedBatch, loss: LossReason | undefined): void;
}

/**
 * - `flowing`: batches are sent as they come.
 * - `stalled`: the home has failed or moved, so they wait.
 * - `probing`: only the oldest are sent, so that no other can overtake it at a home that is still opening.
 */
type State = 'flowing' | 'stalled' | 'probing';

export const messagesOf = ({ writer, messages }: RecordedBatch): readonly Uint8Array[] =>
  writer === undefined ? messages : [writer, ...messages];

const sizeOf = ({ messages }: RecordedBatch): number =>
  messages.reduce((sum, { length }) => sum + length + RESPONSE_OVERHEAD, 0);

function release(batch: RecordedBatch): void {
  const { release: returnCredit } = batch;
  batch.release = undefined;
  returnCredit?.();
}

/** Keeps the recorded responses for one home in order until they are stored, and repeats them after a failure. */
export class RecordingBacklog {
  state: State = 'flowing';
  readonly batches = new Set<RecordedBatch>();
  private bytes = 0;
  /** The batches that the current attempt has yet to send. Those that have been discarded are skipped. */
  private readonly unsent = new Fifo<RecordedBatch>();
  /** The unanswered batches, each with a reason if it must not be repeated. */
  private readonly inFlight = new Map<RecordedBatch, LossReason | undefined>();
  /** The batches that were waiting when the current attempt began. */
  private buffered = new Set<RecordedBatch>();
  private barrier = Number.POSITIVE_INFINITY;

  /** @param maxRun The size up to which waiting batches are sent together, in bytes. */
  constructor(
    private readonly events: BacklogEvents,
    private readonly maxRun: number,
  ) {}

  /** While the home answers, backpressure bounds the backlog instead. */
  get isFull(): boolean {
    return this.state === 'stalled' && this.bytes >= MAX_BACKLOG;
  }

  /** Whether batches remain from a time in which the home was unavailable. */
  get isBehind(): boolean {
    return (this.state === 'stalled' ? this.batches : this.buffered).size > 0;
  }

  /** Whether only the barrier keeps the backlog from being sent. */
  get isHeldBack(): boolean {
    return this.inFlight.size === 0 && this.unsent.size > 0;
  }

  add(batch: RecordedBatch): void {
    this.batches.add(batch);
    this.bytes += sizeOf(batch);
    if (this.state === 'stalled') {
      release(batch);
      return;
    }
    this.unsent.push(batch);
    this.sendDue();
    if (batch.revision > this.barrier && this.bytes < MAX_BACKLOG) release(batch);
  }

  /** Holds back the batches that have arrived after the given revision. */
  setBarrier(revision: number): void {
    this.barrier = revision;
    this.sendDue();
  }

  /** Gives a batch up. One that is in flight is lost only if that attempt fails. */
  discard(batch: RecordedBatch, reason: LossReason): void {
    if (batch.isMarker) return;
    if (this.inFlight.has(batch)) this.inFlight.set(batch, reason);
    else this.remove(batch, reason);
  }

  /** A missing home must not slow the provider down, because live streams continue without it. */
  stall(): void {
    if (this.state === 'stalled') return;
    this.state = 'stalled';
    this.unsent.take();
    for (const batch of this.batches) release(batch);
  }

  /** Tries again, unless answers of the previous attempt are outstanding. */
  resume(): void {
    if (this.state !== 'stalled' || this.inFlight.size > 0) return;
    this.state = 'probing';
    this.buffered = new Set(this.batches);
    for (const batch of this.batches) this.unsent.push(batch);
    this.sendDue();
  }

  /** Gives up all batches, without waiting for answers. */
  close(reason: LossReason): void {
    for (const batch of this.batches) this.remove(batch, reason);
  }

  private remove(batch: RecordedBatch, loss?: LossReason): void {
    if (!this.batches.delete(batch)) return;
    this.bytes -= sizeOf(batch);
    this.buffered.delete(batch);
    this.events.removed(batch, loss);
    release(batch);
  }

  private sendDue(): void {
    while (this.state === 'flowing' || this.inFlight.size === 0) {
      const run = this.takeRun();
      if (run.length === 0) return;
      void this.send(run);
    }
  }

  /** Each post is a batch, and a call for each would make a long backlog outlast `drain`. */
  private takeRun(): RecordedBatch[] {
    const run: RecordedBatch[] = [];
    let bytes = 0;
    for (let next = this.unsent.peek(); next !== undefined; next = this.unsent.peek()) {
      if (this.batches.has(next)) {
        const [first] = run;
        bytes += sizeOf(next);
        const fits =
          first === undefined || (first.code === next.code && first.record === next.record && bytes <= this.maxRun);
        if (!fits || next.revision > this.barrier) break;
        run.push(next);
      }
      this.unsent.shift();
    }
    return run;
  }

  private async send(run: readonly RecordedBatch[]): Promise<void> {
    for (const batch of run) this.inFlight.set(batch, undefined);
    const isSettled = await this.events.store(run);
    if (!isSettled) this.stall();
    else if (this.state === 'probing') this.state = 'flowing';
    for (const batch of run) {
      const loss = this.inFlight.get(batch);
      if (isSettled) this.remove(batch);
      else if (loss !== undefined) this.remove(batch, loss);
      this.inFlight.delete(batch);
    }
    this.sendDue();
  }
}
