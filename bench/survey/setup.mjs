// What the cases of the survey share: realistic bodies, a dispatcher with its clients, and measurements.
import { mkdtempSync, writeFileSync } from 'node:fs';
import { Agent, request } from 'node:http';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { setTimeout as pause } from 'node:timers/promises';
import { describeContract } from '@trunkline/contract/internal/file';
import { connect as connectProvider } from '@trunkline/contract/publisher';
import { connect } from '@trunkline/contract/subscriber';
import { SignJWT } from 'jose';
import * as z from 'zod';
import { childrenOf, cpuOf } from '../lib/machine.mjs';
import { freePort, scratch } from '../lib/processes.mjs';
import trunkline from '../systems/trunkline.mjs';

const BACKEND_TOKEN = 'the-token-of-the-survey-s-backend';
const JWT_SECRET = 'the-secret-of-the-survey-s-end-users';
const WAIT_MS = 120_000;

export const Order = z.object({
  id: z.string(),
  customer: z.object({ id: z.int(), name: z.string(), email: z.string() }),
  status: z.enum(['open', 'paid', 'shipped', 'returned']),
  total: z.number(),
  items: z.array(z.object({ sku: z.string(), quantity: z.int(), price: z.number() })),
  createdAt: z.string(),
  version: z.int(),
});

/** Returns an order of about 300 bytes. */
export const order = (n, version = 0) => ({
  id: `order-${n}`,
  customer: { id: n % 5000, name: `Zoë Müller ${n % 5000}`, email: `customer${n % 5000}@example.com` },
  status: Order.shape.status.options[n % 4],
  total: ((n * 41) % 70_000) / 100 + 0.1,
  items: [
    { sku: `A-${(n * 7) % 8191}`, quantity: 1 + (n % 4), price: ((n * 3) % 5000) / 100 },
    { sku: `B-${(n * 29) % 8191}`, quantity: 1, price: 4.95 },
  ],
  createdAt: new Date(1.8e12 + n * 47_123).toISOString(),
  version,
});

export const range = (count, make = (n) => n) => Array.from({ length: count }, (_, n) => make(n));
export const orders = (count) => range(count, order);
export const idOf = ({ id }) => id;
/** The options of a query whose runs are all caused by the measurement. */
export const NO_RERUNS = { rerunMs: Number.POSITIVE_INFINITY };

/** Runs `action` for each number below `count`, with a limited number in progress. */
export async function repeat(count, inFlight, action) {
  let next = 0;
  const work = async () => {
    while (next < count) await action(next++);
  };
  await Promise.all(range(inFlight, work));
  return count;
}

export async function until(condition) {
  for (const end = Date.now() + WAIT_MS; !condition(); await pause(1))
    if (Date.now() > end) throw new Error(`timed out waiting for ${condition}`);
}

/**
 * Returns a measurement of the CPU time per unit that `step` causes in the processes and their children.
 * @param step Returns the number of units that it has processed.
 */
export const cpuIn = (pids, step) => async () => {
  const all = pids.flatMap((pid) => (pid === process.pid ? [pid] : [pid, ...childrenOf(pid)]));
  const { value: units, seconds } = await cpuOf(all, step);
  return (1e6 * seconds) / units;
};

/** Like `cpuIn`, for work that involves no other process. */
export const ownCpu = (step) => async () => {
  const before = process.cpuUsage();
  const units = await step();
  const { user, system } = process.cpuUsage(before);
  return (user + system) / units;
};

/** Returns a JWT of the role `user`, whose claim `customer` is `n`. */
export const tokenOf = (n) =>
  new SignJWT({ sub: `user${n}`, customer: n })
    .setProtectedHeader({ alg: 'HS256' })
    .setExpirationTime('1h')
    .sign(Buffer.from(JWT_SECRET));

/**
 * Starts a dispatcher, and connects a provider and a client that have all rights. `stack` closes everything.
 * @param user The role of the clients that have a JWT.
 */
export async function openDispatcher(stack, { contract, services = [], user, ...sections }) {
  const port = await freePort();
  const contracts = [];
  if (contract !== undefined) {
    contracts.push(join(mkdtempSync(join(scratch(), 'contract-')), 'contract.json'));
    writeFileSync(contracts[0], JSON.stringify(describeContract(contract)));
  }
  const access = user && { roles: { user }, jwt: { secret: JWT_SECRET, defaultRole: 'user' } };
  const http = `127.0.0.1:${port}`;
  const server = await trunkline.start({ http, services, contracts, access, tokens: [BACKEND_TOKEN], ...sections });
  stack.defer(() => server.stop());
  const agent = stack.adopt(new Agent({ keepAlive: true }), (own) => own.destroy());
  const open = async (start, token) => stack.use(await start(server.url, { token, onWaiting() {} }));
  const send = (path, { token = BACKEND_TOKEN, type = 'application/json', headers: others, body } = {}) =>
    new Promise((resolve, reject) => {
      const headers = { authorization: `Bearer ${token}`, ...others, ...(body && { 'content-type': type }) };
      request(`http://${http}${path}`, { method: body ? 'POST' : 'GET', headers, agent }, async (response) => {
        if (response.statusCode < 300) resolve(response);
        else reject(new Error(`${path}: ${await text(response)}`));
      })
        .on('error', reject)
        .end(body);
    });
  return {
    url: server.url,
    token: BACKEND_TOKEN,
    pid: server.pid,
    provider: await open(connectProvider, BACKEND_TOKEN),
    client: await open(connect, BACKEND_TOKEN),
    connectUser: async (n) => open(connect, await tokenOf(n)),
    /** Sends an HTTP request, which is a POST if it has a body. Resolves once the response has begun. */
    send,
    /** Like `send`, but resolves with the whole body. */
    fetch: async (path, options) => text(await send(path, options)),
    /** Measures the dispatcher alone. */
    serverCpu: (step) => cpuIn([server.pid], step),
    /** Measures the dispatcher and the clients, which run in this process. */
    totalCpu: (step) => cpuIn([server.pid, process.pid], step),
  };
}

/** Provides a stream without a contract. Returns a function that sends JSON bodies to it with backpressure. */
export function jsonSender(provider, code) {
  const { promise, resolve } = Promise.withResolvers();
  provider.plain.provide(code, (subscription) => void resolve(subscription));
  return async (bodies, optionsOf = () => ({ json: true })) => {
    const stream = await promise;
    for (const [n, body] of bodies.entries()) while (!stream.respond(body, optionsOf(n))) await stream.drained();
  };
}
