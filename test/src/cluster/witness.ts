import type { Client, Subscription } from '@trunkline/subscriber';
import { until } from '../support/wait.js';

/** Subscribes to some requests. Notes what it is told, and what is missing without a word or comes out of order. */
export class Witness {
  readonly faults: string[] = [];
  messages = 0;
  private told = new Map<string, number>();
  private readonly subscriptions: Subscription[];
  private readonly counts: number[] = [];

  constructor(client: Client, requests: number) {
    this.subscriptions = Array.from({ length: requests }, (_, id) => this.subscribe(client, id));
  }

  private subscribe(client: Client, id: number): Subscription {
    let last = 0;
    let isTold = true;
    // where the stream was when it was last accepted: what is kept may be of an owner before
    let joined = 0;
    const note = (what: string) => {
      isTold = true;
      this.told.set(what, (this.told.get(what) ?? 0) + 1);
    };
    const subscription = client.subscribe(1, { params: { id } }, ({ sequence }) => {
      const follows = sequence === last + 1 || sequence === joined + 1;
      if (sequence <= last || (!follows && !isTold)) this.faults.push(`${id}: ${sequence} after ${last}`);
      last = sequence;
      isTold = false;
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

  /** Waits until all are live, and each has got more than what was kept for it. */
  async flows(what: string, mayBeStale = false): Promise<void> {
    const before = [...this.counts];
    const flows = ({ state }: Subscription, id: number) =>
      state === 'live' ? this.counts[id]! > (before[id] ?? 0) + 2 : mayBeStale && state === 'stale';
    await until(() => this.subscriptions.every(flows), what, 90_000);
  }

  /** What it was told since the last call. */
  report(): string {
    const { told } = this;
    this.told = new Map();
    return [...told].map(([what, count]) => `${count} ${what}`).join(', ') || 'nothing';
  }
}
