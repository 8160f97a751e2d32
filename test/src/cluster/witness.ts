import type { Client, Subscription } from '@trunkline/subscriber';
import { until } from '../support/wait.js';

/**
 * Subscribes to several streams, counts status and gap events, and records unreported losses and out-of-order messages.
 */
export class Witness {
  readonly faults: string[] = [];
  messages = 0;
  private events = new Map<string, number>();
  private readonly subscriptions: Subscription[];
  private readonly counts: number[] = [];

  constructor(client: Client, requests: number) {
    this.subscriptions = Array.from({ length: requests }, (_, id) => this.subscribe(client, id));
  }

  private subscribe(client: Client, id: number): Subscription {
    let last = 0;
    let wasNotified = true;
    // Sequence number at the latest acceptance. Retained responses may be older, because they can come from a previous
    // owner node.
    let joined = 0;
    const note = (what: string) => {
      wasNotified = true;
      this.events.set(what, (this.events.get(what) ?? 0) + 1);
    };
    const subscription = client.subscribe(1, { params: { id } }, ({ sequence }) => {
      const follows = sequence === last + 1 || sequence === joined + 1;
      if (sequence <= last || (!follows && !wasNotified)) this.faults.push(`${id}: ${sequence} after ${last}`);
      last = sequence;
      wasNotified = false;
      this.messages++;
      this.counts[id] = (this.counts[id] ?? 0) + 1;
    });
    subscription.on('status', ({ state, reason }) => last > 0 && note(`${state} (${reason})`));
    subscription.on('accepted', ({ sequence }) => {
      joined = sequence;
    });
    subscription.on('gap', () => note('gap'));
    subscription.on('end', ({ code }) => this.faults.push(`${id}: ended with ${code}`));
    return subscription;
  }

  /** Waits until every subscription is live and has received new messages, not only retained ones. */
  async flows(what: string, mayBeStale = false): Promise<void> {
    const before = [...this.counts];
    const flows = ({ state }: Subscription, id: number) =>
      state === 'live' ? this.counts[id]! > (before[id] ?? 0) + 2 : mayBeStale && state === 'stale';
    await until(() => this.subscriptions.every(flows), what, 90_000);
  }

  /** Returns a summary of the status and gap events since the last call. */
  report(): string {
    const { events } = this;
    this.events = new Map();
    return [...events].map(([what, count]) => `${count} ${what}`).join(', ') || 'nothing';
  }
}
