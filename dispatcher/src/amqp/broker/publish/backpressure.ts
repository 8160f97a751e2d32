import { Timer, TrunklineError } from '@trunkline/proto/internal';
import type { MemoryBudget } from '../../../memory/budget.js';
import type { PublishRefusal, Queues } from '../../../queues/index.js';
import { RECORDS } from '../definitions/records.js';
import type { ConnectionFlow } from './connection-flow.js';
import { LargeMessages } from './large-messages.js';
import { PublishScheduler } from './publish-scheduler.js';

/** Interval between write probes while the store is rejecting writes, in milliseconds. */
const PROBE_EVERY = 500;
const PROBE = `${RECORDS}probe`;
const PROBE_BYTES = 65_536;

/** Blocks publishing connections while the store or the memory budget is full. */
export class Backpressure {
  readonly memory: MemoryBudget;
  readonly scheduler: PublishScheduler;
  readonly flows = new Set<ConnectionFlow>();
  readonly largeMessages: LargeMessages;
  /** Why the store is rejecting messages, or undefined if it accepts them. */
  storeFailure: string | undefined = undefined;
  /** Number of message batches that are kept in memory until the store can write again. */
  delayedRuns = 0;
  private closed = false;
  private readonly probe = new Timer({ onTimer: () => void this.probeStore() });

  constructor(private readonly queues: Queues) {
    this.memory = queues.memory;
    this.scheduler = new PublishScheduler(
      this.memory,
      queues.timers,
      queues.clock,
      () => this.storeFailure !== undefined,
    );
    this.largeMessages = new LargeMessages(this.memory, queues.timers);
    this.memory.onChange = () => this.update();
  }

  storeFailed({ message }: PublishRefusal): void {
    if (this.storeFailure !== undefined || this.closed) return;
    this.storeFailure = message;
    this.queues.timers.start(this.probe, PROBE_EVERY);
    this.update();
  }

  private update(): void {
    for (const flow of this.flows) flow.review();
    this.scheduler.resume();
  }

  /** Unblocks publishers once all delayed messages are stored and the store has space for a probe record too. */
  private async probeStore(): Promise<void> {
    const { committer, timers, store } = this.queues;
    try {
      if (this.delayedRuns > 0 || this.queues.refusal() !== undefined) throw new TrunklineError('STORE_FULL');
      committer.record(PROBE, new Uint8Array(PROBE_BYTES));
      await committer.flushed();
      const { free = PROBE_BYTES } = (await store?.usage()) ?? {};
      if (free < PROBE_BYTES) throw new TrunklineError('STORE_FULL');
    } catch {
      if (!this.closed) timers.start(this.probe, PROBE_EVERY);
      return;
    }
    committer.record(PROBE, null);
    this.storeFailure = undefined;
    this.update();
  }

  close(): void {
    this.closed = true;
    this.memory.onChange = undefined;
    this.queues.timers.stop(this.probe);
    this.scheduler.close();
    this.largeMessages.close();
  }
}
