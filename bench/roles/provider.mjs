// A provider that counts what it is asked for, for requests by the hundred thousand.
import { setImmediate as turn } from 'node:timers/promises';
import { connect } from '@trunkline/publisher';

let provider;
let asked = 0;
/** Where it offers at several nodes: what runs, and how often something was asked for while it ran. */
const running = new Set();
let doubled = 0;
/** The newest request. */
let newest;
/** All of them, where they are kept. */
const subscriptions = [];
let stopping = false;
let flooding = Promise.resolve();

/** `answers`: every request is answered with one response at once. `keeps`: for `change`. */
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

/** From now on `rate` responses a second, each to another one of the requests. */
export function change({ rate }) {
  const body = new Uint8Array(100);
  let next = 0;
  setInterval(() => {
    for (let left = rate / 100; left > 0; left--) subscriptions[next++ % subscriptions.length].respond(body);
  }, 10);
}

export function counts() {
  return { asked, doubled };
}

/** Different responses, however many keys they have: the provider has as much to do with one key as with all. */
const RESPONSES = 10_000;

/**
 * Responses whose key goes round `k0` … `k<keys - 1>` and whose attribute `n` is the same number, as fast as they are
 * taken, until `stop`.
 */
export function floodKeys({ keys, size }) {
  stopping = false;
  flooding = sendKeys(newest, { keys, body: new Uint8Array(size) });
}

async function sendKeys(subscription, { keys, body }) {
  const options = Array.from({ length: RESPONSES }, (_, n) => ({ key: `k${n % keys}`, attrs: { n: n % keys } }));
  for (let next = 0; !stopping; ) {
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
