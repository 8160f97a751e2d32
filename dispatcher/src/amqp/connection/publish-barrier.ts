import type { BrokerChannel } from '../broker/ports.js';
import { methodId } from '../codec/methods.js';

const PUBLISH = methodId('basic.publish');
const SETTLEMENTS = [methodId('basic.ack'), methodId('basic.nack'), methodId('basic.reject')];
/**
 * AMQP methods that change the meaning of later acknowledgements. An acknowledgement must never overtake one of them.
 */
const FENCES = [methodId('basic.recover'), methodId('basic.recover-async'), methodId('tx.select')];

export const isSettlement = (method: number): boolean => SETTLEMENTS.includes(method);
export const isFence = (method: number): boolean => FENCES.includes(method);

/**
 * Makes a channel's methods take effect in order. A publish takes effect only when its queues have stored it, so any
 * other method waits here until the outcome of every earlier publish on the channel is known.
 */
export class PublishBarrier {
  private release: (() => void) | undefined = undefined;
  private lifted = false;

  /** @param isBlocked Returns whether a memory or disk alarm blocks publishers. */
  constructor(
    private readonly broker: BrokerChannel,
    private readonly isBlocked: () => boolean,
  ) {}

  /**
   * Whether a method must wait for earlier publishes. `method` is 0 for a content frame. Acknowledgements normally pass,
   * because a worker that publishes a result for each message would otherwise wait for one disk write per message.
   */
  applies(method: number): boolean {
    if (method === 0 || method === PUBLISH) return false;
    return !isSettlement(method) || (this.broker.feedsItself && !this.isBlocked());
  }

  /** Whether the channel is waiting for publishes that are blocked, possibly for a long time. */
  get isStalled(): boolean {
    return this.release !== undefined && this.isBlocked();
  }

  /** Returns a promise for the moment when all flushed publishes have taken effect, or undefined if they already have. */
  wait(): Promise<void> | undefined {
    const settled = this.lifted ? undefined : this.broker.publishesSettled();
    if (settled === undefined) return undefined;
    return new Promise((resolve) => {
      const release = () => {
        this.release = undefined;
        resolve();
      };
      this.release = release;
      void settled.then(release);
    });
  }

  /** Stops making the channel's methods wait for earlier publishes. Returns true if a method was waiting. */
  lift(): boolean {
    const { release } = this;
    this.lifted = true;
    release?.();
    return release !== undefined;
  }
}
