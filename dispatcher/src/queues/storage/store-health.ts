import { type Clock, Timer, type Timers, TrunklineError } from '@trunkline/proto/internal';
import type { Store } from './store.js';

/** Minimum time for which a failed commit is reported, in ms. It spans several retries, so that the state is steady. */
const FAILURE_SHOWN = 2000;
/** Time for which a measurement is reused, in ms. */
const MEASUREMENT_AGE = 250;
/** Time to wait for a measurement, in ms. Monitoring gets the previous values if the disk is slower. */
const MEASUREMENT_TIMEOUT = 1000;

export const storeStates = ['ok', 'full', 'failed'] as const;

export interface StoreStatus {
  readonly state: (typeof storeStates)[number];
  /** Why the store cannot write. Undefined in the state `ok`. */
  readonly error: string | undefined;
  /** Size of the store and the space left for it, in bytes. Undefined if unknown. */
  readonly bytes: number | undefined;
  readonly free: number | undefined;
}

/**
 * Tracks the health of the store for monitoring. A write failure is reported until a test write succeeds, so that the
 * reported state does not flap between retries.
 */
export class StoreHealth {
  /** Number of failed commits since startup. */
  failedCommits = 0;
  private failure: TrunklineError | undefined = undefined;
  private failedAt = Number.NEGATIVE_INFINITY;
  private usage: Pick<StoreStatus, 'bytes' | 'free'> = { bytes: undefined, free: undefined };
  private measuredAt = Number.NEGATIVE_INFINITY;
  /** Settles when the measurement in progress has finished or timed out. */
  private measuring: Promise<void> | undefined = undefined;

  constructor(
    private readonly store: Store | undefined,
    private readonly clock: Clock,
    private readonly timers: Timers,
  ) {}

  commitFailed(error: TrunklineError): void {
    this.failedCommits++;
    this.failure = error;
    this.failedAt = this.clock.now();
  }

  /** Returns the current status, or undefined without a store. Never rejects. */
  async status(): Promise<StoreStatus | undefined> {
    const { store } = this;
    if (store === undefined) return undefined;
    if (this.clock.now() - this.measuredAt >= MEASUREMENT_AGE) {
      this.measuring ??= new Promise((resolve) => {
        const timeout = new Timer({ onTimer: () => resolve() });
        this.timers.start(timeout, MEASUREMENT_TIMEOUT);
        void this.measure(store).then(() => {
          this.timers.stop(timeout);
          this.measuredAt = this.clock.now();
          this.measuring = undefined;
          resolve();
        });
      });
      await this.measuring;
    }
    const { failure } = this;
    const state = failure === undefined ? 'ok' : failure.code === 'STORE_FULL' ? 'full' : 'failed';
    return { state, error: failure?.message, ...this.usage };
  }

  private async measure(store: Store): Promise<void> {
    const mayRecover = () => this.clock.now() - this.failedAt >= FAILURE_SHOWN;
    try {
      const probes = mayRecover();
      [this.usage] = await Promise.all([store.usage(), probes ? store.probe?.() : undefined]);
      if (probes && mayRecover()) this.failure = undefined;
    } catch (error) {
      this.failure = error instanceof TrunklineError ? error : new TrunklineError('STORE_FAILED', String(error));
      this.usage = await store.usage().catch(() => this.usage);
    }
  }
}
