import { Timer } from '@trunkline/proto/internal';
import type { Queue } from '../queue.js';
import { damageOf } from '../storage/chunk-source.js';

/** Delay before a failed operation is retried, in milliseconds. */
const RETRY_DELAY = 1000;

export interface LoadHandlers<Result> {
  loaded(result: Result): void;
  /**
   * Handles a failed read from the store. Return true after skipping the damaged messages, or false to retry the read
   * after a delay.
   */
  failed(damage: ReturnType<typeof damageOf>, error: unknown): boolean;
}

/** Runs one read from the store at a time for a consumer group, and schedules a retry when the read fails. */
export class ChunkLoader {
  private reading = false;
  private stopped = false;
  private readonly retry: Timer;

  /** @param resume Called when a read has finished or a retry is due. Must not throw. */
  constructor(
    private readonly queue: Queue,
    private readonly resume: () => void,
  ) {
    this.retry = new Timer({ onTimer: resume });
  }

  get loading(): boolean {
    return this.reading;
  }

  get retrying(): boolean {
    return this.retry.active;
  }

  get closed(): boolean {
    return this.stopped;
  }

  /**
   * Starts a read from the store. If too many reads are in progress, calls `resume` later instead, so that the caller
   * can try again.
   */
  load<Result>(read: () => Promise<Result>, { loaded, failed }: LoadHandlers<Result>): void {
    const { cache } = this.queue.host.memory;
    if (!cache.beginRead(this.resume)) return;
    this.reading = true;
    read().then(
      (result) =>
        this.finish(() => {
          loaded(result);
          return true;
        }),
      (error: unknown) => this.finish(() => failed(damageOf(error), error)),
    );
  }

  /** Ends a read. If `handle` returns false or throws, the read is retried after a delay. */
  private finish(handle: () => boolean): void {
    const { host } = this.queue;
    let isHandled = false;
    this.reading = false;
    try {
      isHandled = !this.stopped && handle();
    } catch (error) {
      host.fault(error);
    }
    // Let waiting consumer groups read first, so that a fast consumer cannot starve them.
    host.memory.cache.endRead();
    if (isHandled) this.resume();
    else this.retryLater();
  }

  retryLater(): void {
    if (!this.stopped) this.queue.timers.start(this.retry, RETRY_DELAY);
  }

  close(): void {
    this.stopped = true;
    this.queue.timers.stop(this.retry);
  }
}
