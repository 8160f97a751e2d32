// How workloads write to the ledger.
import { randomUUID } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import type { Subscription } from '@trunkline/subscriber';
import type { Fact, ReaderRules, Stamp } from '../ledger.js';

export const TICK_MS = 500;

/** Streams send at the same moments, so that the processes wake up less often. Timers can fire a little early. */
export const untilTick = (everyMs = TICK_MS): number => everyMs + 5 - (Date.now() % everyMs);

/** Writes to a pipe are synchronous, so an entry survives `kill -9`. */
export function record(fact: Fact): void {
  process.stdout.write(`${JSON.stringify({ at: Date.now(), ...fact })}\n`);
}

export const newId = (): string => randomUUID().slice(0, 13);

/** Records an operation, and returns whether it has succeeded. */
export async function attempt(workload: string, id: string, operation: () => Promise<unknown>): Promise<boolean> {
  record({ type: 'began', workload, id });
  try {
    await operation();
    record({ type: 'ended', workload, id });
    return true;
  } catch (error) {
    record({ type: 'ended', workload, id, error: String(error), code: (error as { code?: unknown }).code });
    return false;
  }
}

/** Starts an operation at intervals, whether or not the previous one has ended. */
export function repeat(workload: string, operation: (id: string) => Promise<unknown>, everyMs = TICK_MS): void {
  setInterval(() => {
    const id = newId();
    void attempt(workload, id, () => operation(id));
  }, everyMs);
}

/** Sends durable messages, each of which should have been processed `dueMs` after its confirmation. */
export function produce(workload: string, send: (id: string) => Promise<unknown>, dueMs = 0, everyMs = 1000): void {
  repeat(workload, (id) => send(id).then(() => record({ type: 'confirmed', workload, id, dueMs })), everyMs);
}

/** Records an upstream subscription, and returns the function that records its end. */
export function subscribed(workload: string, params: unknown): () => void {
  const [id, request] = [newId(), JSON.stringify(params)];
  record({ type: 'subscribed', workload, id, request });
  record({ type: 'spent', workload, id: `subscriptions to ${request}`, amount: 1, limit: 10, periodMs: 10_000 });
  return () => record({ type: 'unsubscribed', workload, id });
}

/** Yields the messages of one upstream subscription. */
export async function* stamps(workload: string, { params, signal }: { params: unknown; signal: AbortSignal }) {
  const [series, unsubscribed] = [newId(), subscribed(workload, params)];
  try {
    for (let n = 1; ; n++) {
      yield { series, n, time: Date.now() } satisfies Stamp;
      await sleep(untilTick(), undefined, { signal });
    }
  } finally {
    unsubscribed();
  }
}

/** The readers of each user, and whether they are live and have received a message since the last check. */
const progress = new WeakMap<AbortSignal, { isLive: boolean; hasReceived: boolean }[]>();

/** Waits until each reader with this signal is live and has received another message. */
export async function served(signal: AbortSignal, limitMs: number): Promise<void> {
  const [readers = [], end] = [progress.get(signal), Date.now() + limitMs];
  for (const each of readers) each.hasReceived = false;
  while (Date.now() < end && !readers.every((each) => each.isLive && each.hasReceived)) await sleep(untilTick());
}

/** Records what one reader sees until `signal` is aborted. */
export function reader(workload: string, name: string, rules: ReaderRules, signal: AbortSignal) {
  const subject = { workload, id: `${name}/${newId()}` };
  const state = { isLive: false, hasReceived: false };
  progress.set(signal, [...(progress.get(signal) ?? []), state]);
  const write = (fact: Fact) => {
    if (fact.type === 'received') state.hasReceived = true;
    if (fact.type === 'status') state.isLive = fact.state === 'live';
    if (!signal.aborted) record(fact);
  };
  write({ type: 'opened', ...subject, ...rules });
  signal.addEventListener('abort', () => record({ type: 'closed', ...subject }));
  return {
    received: ({ series, n, time }: Stamp) => write({ type: 'received', ...subject, series, n, time }),
    status: (state: string, reason = '') => write({ type: 'status', ...subject, state, reason }),
    busy: (ms: number) => write({ type: 'busy', ...subject, ms }),
    posted: (n: number) => write({ type: 'posted', ...subject, n }),
    unconfirmed: (n: number) => write({ type: 'unconfirmed', ...subject, n }),
    gap: ({ reason }: { reason: string }) => write({ type: 'gap', ...subject, reason }),
  };
}

export type Reader = ReturnType<typeof reader>;

/** Connects the statuses and gaps of a subscription to a reader. */
export function watch(subscription: Subscription, { status, gap }: Reader): void {
  subscription.on('state', (state) => status(state));
  subscription.on('status', ({ state, reason }) => status(state, reason));
  subscription.on('end', ({ code, message }) => status('ended', `${code} ${message}`));
  subscription.on('gap', gap);
}

/** Connects a subscription to a reader. Its filters must pass the numbers that are multiples of `step`. */
export function follow(subscription: Subscription, reader: Reader, step = 1): void {
  watch(subscription, reader);
  subscription.on('message', (message) => {
    const stamp = message.json() as Stamp;
    reader.received({ ...stamp, n: stamp.n / step });
  });
}
