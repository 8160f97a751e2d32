// A subscriber for scenarios with many subscriptions.
import { setTimeout as pause, setImmediate as turn } from 'node:timers/promises';
import { connect } from '@trunkline/subscriber';
import { now } from '../lib/clock.mjs';
import { loadSystem } from '../lib/system.mjs';

const SUBSCRIPTIONS_PER_ITERATION = 1000;
const PARALLEL_CONNECTS = 50;
const TIMEOUT_MS = 120_000;

const clients = [];
let messages = 0;
/** IDs of the subscriptions that have received a message since the last call to `expectMessages`. */
let flowing = new Set();
let expected = 0;
let onAllReceived = () => {};

export async function open({ url, connections = 1 }) {
  for (let left = connections; left > 0; left -= PARALLEL_CONNECTS) {
    clients.push(...(await Promise.all(Array.from({ length: Math.min(left, PARALLEL_CONNECTS) }, () => connect(url)))));
  }
}

/** Creates idle subscriptions with the adapter of any system. Returns the elapsed time in milliseconds. */
export async function subscribeIdle({ system, url, first, count, batchSize }) {
  const client = await (await loadSystem(system)).connect(url);
  return timed(() => client.subscribe(first, count, batchSize));
}

/**
 * Creates `count` subscriptions per connection, with either distinct or identical params. Returns the time until all
 * subscriptions were accepted, in milliseconds.
 */
export function storm({ code, count, distinct, first = 0 }) {
  return timed(async () => {
    for (const client of clients) {
      for (let id = 0; id < count; id++) {
        client.subscribe(code, { params: { id: distinct ? first + id : 0 } }, () => {});
        if (id % SUBSCRIPTIONS_PER_ITERATION === 0) await turn();
      }
    }
    await Promise.all(clients.map((client) => client.answered()));
  });
}

/**
 * Creates `count` subscriptions, with IDs starting at `first`, and tracks which subscriptions have received a message.
 */
export async function subscribeTracked({ code, first, count }) {
  const [client] = clients;
  for (let id = first; id < first + count; id++) client.subscribe(code, { params: { id } }, () => flow(id));
  await client.answered();
}

function flow(id) {
  messages++;
  flowing.add(id);
  if (flowing.size === expected) onAllReceived(now());
}

/**
 * Resets the tracking. `allReceived` then resolves with the time at which `count` subscriptions have received a
 * message.
 */
let received;
export function expectMessages({ count }) {
  expected = count;
  flowing = new Set();
  received = new Promise((resolve) => {
    onAllReceived = resolve;
  });
}

export function allReceived() {
  return received;
}

/**
 * Creates `count` subscriptions on each connection, and counts their messages. Their IDs start at `first`, and are all
 * different if `distinct` is set.
 */
export async function subscribeCounted({ code, first, count, distinct }) {
  const onMessage = () => {
    if (++messages === expected) onAllReceived();
  };
  let id = first;
  for (const client of clients) {
    for (let left = count; left > 0; left--) {
      client.subscribe(code, { params: { id: distinct ? id++ : 0 } }, onMessage);
      if (left % SUBSCRIPTIONS_PER_ITERATION === 0) await client.answered();
    }
  }
  await Promise.all(clients.map((client) => client.answered()));
}

/** Resolves once the subscriptions of `subscribeCounted` have received `total` messages together. */
export function counted({ total }) {
  expected = total;
  return new Promise((resolve, reject) => {
    const late = setTimeout(() => reject(new Error(`received ${messages} of ${total} messages`)), TIMEOUT_MS);
    onAllReceived = () => resolve(void clearTimeout(late));
    if (messages >= total) onAllReceived();
  });
}

/** Creates one subscription per filter, all on the same stream. */
export async function subscribeFilters({ code, filters }) {
  const [client] = clients;
  const onMessage = () => {
    messages++;
  };
  for (const filter of filters) client.subscribe(code, { filter }, onMessage);
  await client.answered();
}

/** Measures the messages received per second for `ms`. */
export async function measure({ ms }) {
  const before = messages;
  const begin = now();
  await pause(ms);
  return (messages - before) / ((now() - begin) / 1e9);
}

/** Requests an admin view from the dispatcher. */
export async function show({ view }) {
  const answer = await clients[0].request(0, { params: { show: view } });
  return answer.json();
}

let watching = [];
let answers = 0;

/** Subscribes to admin queries that refresh every second, spread over the connections. */
export async function watch({ queries }) {
  answers = 0;
  watching = queries.map((query, index) =>
    clients[index % clients.length].subscribe(0, { params: { ...query, every: '1s' } }, () => {
      answers++;
    }),
  );
  await Promise.all(watching.map((view) => view.accepted()));
}

/** Ends the admin subscriptions and returns the number of results received. */
export async function unwatch() {
  await Promise.all(watching.map((view) => view.unsubscribe()));
  // This query completes after all list queries that are still running, which must not affect the next measurement.
  for await (const _ of clients[0].subscribe(0, { params: { show: 'streams', where: 'code == 0' } })) break;
  return answers;
}

/** Subscribes with overflow `dropOldest` and a handler that is too slow to ever catch up. */
export async function subscribeSlowly({ code, ms }) {
  const [client] = clients;
  await client.subscribe(code, { overflow: 'dropOldest' }, () => pause(ms)).accepted();
}

async function timed(action) {
  const begin = now();
  await action();
  return (now() - begin) / 1e6;
}
