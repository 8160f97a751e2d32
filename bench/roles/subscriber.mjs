// A subscriber with many subscriptions.
import { setTimeout as pause, setImmediate as turn } from 'node:timers/promises';
import { connect } from '@trunkline/subscriber';
import { now } from '../lib/clock.mjs';
import { loadSystem } from '../lib/system.mjs';

/** Subscriptions between two turns of the event loop. */
const AT_ONCE = 1000;

const clients = [];
let messages = 0;
/** Subscriptions that have had a message since the last `expectFlow`. */
let flowing = new Set();
let expected = 0;
let everFlowing = () => {};

export async function open({ url, connections = 1 }) {
  for (let left = connections; left > 0; left--) clients.push(await connect(url));
}

/** Idle subscriptions of any system. Returns how long they took, ms. */
export async function subscribeIdle({ system, url, first, count, wave }) {
  const client = await (await loadSystem(system)).connect(url);
  return timed(() => client.subscribe(first, count, wave));
}

/**
 * `count` subscriptions of each connection: with params of their own, or all with the same ones. Resolves when each of
 * them was accepted, and returns how long that took, ms.
 */
export function storm({ code, count, distinct, first = 0 }) {
  return timed(async () => {
    for (const client of clients) {
      for (let id = 0; id < count; id++) {
        client.subscribe(code, { params: { id: distinct ? first + id : 0 } }, () => {});
        if (id % AT_ONCE === 0) await turn();
      }
    }
    await Promise.all(clients.map((client) => client.answered()));
  });
}

/** Subscriptions of one code that flow when their own response comes; ids from `first`. */
export async function subscribeFlowing({ code, first, count }) {
  const [client] = clients;
  for (let id = first; id < first + count; id++) client.subscribe(code, { params: { id } }, () => flow(id));
  await client.answered();
}

function flow(id) {
  messages++;
  flowing.add(id);
  if (flowing.size === expected) everFlowing(now());
}

/** From now on: when have so many subscriptions had a message? Answered by `flowed`. */
let allFlowed;
export function expectFlow({ count }) {
  expected = count;
  flowing = new Set();
  allFlowed = new Promise((resolve) => {
    everFlowing = resolve;
  });
}

export function flowed() {
  return allFlowed;
}

/** One subscription for each filter, all of the same stream. */
export async function subscribeFilters({ code, filters }) {
  const [client] = clients;
  const onMessage = () => {
    messages++;
  };
  for (const filter of filters) client.subscribe(code, { filter }, onMessage);
  await client.answered();
}

/** Messages a second over a window of `ms`, by this process's own clock. */
export async function measure({ ms }) {
  const before = messages;
  const begin = now();
  await pause(ms);
  return (messages - before) / ((now() - begin) / 1e9);
}

/** What the dispatcher says of itself. */
export async function show({ view }) {
  const answer = await clients[0].request(0, { params: { show: view } });
  return answer.json();
}

let watching = [];
let answers = 0;

/** Each question by another connection, again and again every second. */
export async function watch({ questions }) {
  answers = 0;
  watching = questions.map((question, index) =>
    clients[index % clients.length].subscribe(0, { params: { ...question, every: '1s' } }, () => {
      answers++;
    }),
  );
  await Promise.all(watching.map((view) => view.accepted()));
}

/** Returns how many answers came. */
export async function unwatch() {
  await Promise.all(watching.map((view) => view.unsubscribe()));
  // answered behind the lists that are still being made, which must not count for the next measurement
  for await (const _ of clients[0].subscribe(0, { params: { show: 'streams', where: 'code == 0' } })) break;
  return answers;
}

/** Overflow `dropOldest` and a handler that takes its time: falls behind for good. */
export async function subscribeSlowly({ code, ms }) {
  const [client] = clients;
  await client.subscribe(code, { overflow: 'dropOldest' }, () => pause(ms)).accepted();
}

async function timed(action) {
  const begin = now();
  await action();
  return (now() - begin) / 1e6;
}
