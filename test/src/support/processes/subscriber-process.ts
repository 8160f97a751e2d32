// A subscriber that the test controls.
import type { SessionLimits } from 'trunkline/proto';
import { ZmtpTransport } from 'trunkline/proto/internal/node';
import { type Client, connect, type SubscribeOptions, type Subscription } from 'trunkline/subscriber';
import { type Seen, watch } from '../watch.js';
import { serve } from './serve.js';

export interface SubscriberReport {
  readonly state: string;
  /** All state changes of the client since it connected. */
  readonly states: string[];
  readonly counts: Client['counts'];
  readonly seen: Record<string, Seen>;
  readonly rss: number;
}

let client: Client;
const states: string[] = [];
const subscriptions = new Map<string, { subscription: Subscription; seen: Seen }>();

function subscribe(id: string, code: number, options: SubscribeOptions = {}, slowMs = 0): void {
  const subscription = client.subscribe(code, options);
  subscriptions.set(id, { subscription, seen: watch(subscription, slowMs) });
}

serve({
  async open(target: string, options: { name?: string; limits?: Partial<SessionLimits> } = {}) {
    const transport = new ZmtpTransport({ reconnectMs: 50, reconnectMaxMs: 150 });
    client = await connect(target, { ...options, transport });
    client.on('state', (state) => void states.push(state));
  },
  subscribe,
  unsubscribe: (id: string) => subscriptions.get(id)!.subscription.unsubscribe(),
  async unsubscribeMany(from: number, to: number) {
    for (let index = from; index < to; index++) await subscriptions.get(`${index}`)!.subscription.unsubscribe();
  },
  /** Subscribes with the params `{ n }` for each n in the range, and resolves when all subscriptions are accepted. */
  async subscribeMany(code: number, from: number, to: number) {
    for (let n = from; n < to; n++) subscribe(`${n}`, code, { params: { n } });
    await Promise.all([...subscriptions.values()].map(({ subscription }) => subscription.accepted()));
  },
  /**
   * Subscribes and unsubscribes with distinct params, `atOnce` at a time. Returns the heap size after a garbage
   * collection.
   */
  async cycle(code: number, from: number, to: number, atOnce: number) {
    for (let n = from; n < to; n += atOnce) {
      const batch = Array.from({ length: Math.min(atOnce, to - n) }, (_, index) =>
        client.subscribe(code, { params: { n: n + index } }),
      );
      await Promise.all(batch.map((subscription) => subscription.accepted()));
      await Promise.all(batch.map((subscription) => subscription.unsubscribe()));
    }
    globalThis.gc?.();
    return { heap: process.memoryUsage().heapUsed, counts: client.counts };
  },
  report(): SubscriberReport {
    const seen = Object.fromEntries([...subscriptions].map(([id, each]) => [id, each.seen]));
    return { state: client.state, states, counts: client.counts, seen, rss: process.memoryUsage().rss };
  },
  /** Returns the number of live subscriptions and the total number of received messages. */
  totals() {
    const all = [...subscriptions.values()];
    return {
      live: all.filter(({ subscription }) => subscription.state === 'live').length,
      receiving: all.filter(({ seen }) => seen.count > 0).length,
      messages: all.reduce((sum, { seen }) => sum + seen.count, 0),
    };
  },
  close: () => client.close(),
});
