// A provider for scenarios with hundreds of thousands of subscriptions. It counts the requests that it receives.
import { setTimeout as pause, setImmediate as turn } from 'node:timers/promises';
import { connect } from '@trunkline/publisher';
import { nextBody } from '../lib/bodies.mjs';

let provider;
let asked = 0;
/**
 * IDs of the active upstream subscriptions, used to detect duplicates when the provider is connected to several nodes.
 */
const running = new Set();
let doubled = 0;
/** The most recent upstream subscription. */
let newest;
/** All upstream subscriptions, if `provide` was called with `keeps`. */
const subscriptions = [];
let stopping = false;
let flooding = Promise.resolve();

/**
 * Provides the service codes. With `answers`, each request gets one immediate response. With `keeps`, the subscriptions
 * are saved for `change`.
 */
export async function provide({ url, codes, answers = false, keeps = false }) {
  const everywhere = Array.isArray(url);
  provider = await connect(url, everywhere ? { everywhere, onWaiting() {} } : {});
  const body = new Uint8Array(16);
  for (const code of codes) {
    provider.provide(code, (subscription) => {
      asked++;
      newest = subscription;
      if (answers) subscription.respond(body);
      if (keeps) subscriptions.push(subscription);
      return everywhere ? run(subscription.params.id) : undefined;
    });
  }
}

function run(id) {
  if (running.has(id)) doubled++;
  running.add(id);
  return () => running.delete(id);
}

/** Starts sending `rate` responses per second, round-robin over the saved subscriptions. */
export function change({ rate }) {
  const body = new Uint8Array(100);
  let next = 0;
  setInterval(() => {
    for (let left = rate / 100; left > 0; left--) subscriptions[next++ % subscriptions.length].respond(body);
  }, 10);
}

/** Sends `count` responses of `size` bytes as fast as possible, round-robin over the saved subscriptions. */
export async function respondInTurns({ count, size }) {
  const body = new Uint8Array(size);
  for (let sent = 0; sent < count; sent++) {
    const subscription = subscriptions[sent % subscriptions.length];
    while (!subscription.respond(body)) await subscription.drained();
  }
}

export function counts() {
  return { asked, doubled };
}

/**
 * Number of prepared responses. The number is fixed so that the provider's cost does not depend on the number of keys.
 */
const RESPONSES = 10_000;

/**
 * Sends responses at full speed until `stop` is called. The key cycles from `k0` to `k<keys - 1>`, and the attribute
 * `n` holds the same number.
 */
export function floodKeys({ keys, size }) {
  stopping = false;
  flooding = sendKeys(newest, { keys, body: new Uint8Array(size) });
}

async function sendKeys(subscription, { keys, body }) {
  const options = Array.from({ length: RESPONSES }, (_, n) => ({ key: `k${n % keys}`, attrs: { n: n % keys } }));
  for (let next = 0; !stopping;) {
    let taken = true;
    for (let left = 2000; left > 0 && taken; left--) {
      taken = subscription.respond(body, options[next]);
      if (taken) next = next + 1 === RESPONSES ? 0 : next + 1;
    }
    await (taken ? turn() : subscription.drained());
  }
}

export async function stop() {
  stopping = true;
  await flooding;
}

/** Sends `count` text responses to the most recent subscription, one every `everyMs` milliseconds. */
export async function tick({ count, everyMs, ...content }) {
  for (let sent = 0; sent < count; sent++) {
    const body = nextBody(content);
    while (!newest.respond(body)) await newest.drained();
    await pause(everyMs);
  }
}

/** Provides a service whose streams send `count` responses of `size` bytes, as given in their params, and then end. */
export async function provideCounted({ url, code }) {
  provider = await connect(url);
  provider.provide(code, async (subscription) => {
    const { count, size } = subscription.params;
    const body = new Uint8Array(size);
    const options = { key: 'ACME' };
    for (let sent = 0; sent < count; sent++) while (!subscription.respond(body, options)) await subscription.drained();
    subscription.end();
  });
}

/** Provides one fixed JSON text: as the only value of the service `live`, and as the answer of the service `final`. */
export async function provideFixed({ url, live, final, text, tag }) {
  const session = await connect(url);
  session.provide(live, (subscription) => void subscription.respond(JSON.parse(text), { tag }));
  session.provide(final, (subscription) => void subscription.respond(JSON.parse(text), { final: true }));
}
