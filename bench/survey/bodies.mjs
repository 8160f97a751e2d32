// The removal of fields that a contract's body does not declare, for each kind of sender.
import { defineContract, events, push, table } from '@trunkline/contract';
import * as z from 'zod';
import { openApi } from './data.mjs';
import { jsonSender, Order, openDispatcher, order, ownCpu, range, repeat, until } from './setup.mjs';

const ORDERS = 20_000;
const POSTED_ORDERS = 3000;
const Orders = z.object({ orders: z.array(Order) });
const withSecret = (n, version) => ({ ...order(n, version), resetToken: `secret-${n}` });
const bodyOf = (size, first) => JSON.stringify({ orders: range(size, (n) => withSecret(first + n)) });

const plainSender = {
  name: 'body-sdk',
  title: 'undeclared fields from a plain SDK, N orders each',
  baseline: 'JSON.parse and JSON.stringify',
  unit: 'order at the dispatcher',
  sizes: [1, 1000],
  async open(size, stack) {
    const contract = defineContract({ orders: events(1, { body: Orders }) });
    const { provider, client, serverCpu } = await openDispatcher(stack, {
      contract,
      defaults: { overflow: ['block'] },
    });
    const bodies = range(ORDERS / size, (n) => Buffer.from(bodyOf(size, n * size)));
    const send = jsonSender(provider, 1);
    let missing = 0;
    await client.plain.subscribe(1, {}, () => void missing--).accepted();
    return {
      trunkline: serverCpu(async () => {
        missing = bodies.length;
        await send(bodies);
        await until(() => missing === 0);
        return ORDERS;
      }),
      baseline: ownCpu(() => bodies.map((body) => Buffer.from(JSON.stringify(JSON.parse(body)))).length * size),
    };
  },
};

const post = {
  name: 'body-post',
  title: 'undeclared fields in an HTTP post of N orders',
  baseline: 'the same post without a contract',
  unit: 'order at the dispatcher',
  sizes: [1, 100],
  async open(size, stack) {
    const contract = defineContract({ orders: push(1, { body: Orders }) });
    const { fetch, serverCpu } = await openDispatcher(stack, {
      contract,
      services: [{ code: 2, push: true, params: { properties: {} } }],
    });
    const body = bodyOf(size, 0);
    const posts = Math.max(200, POSTED_ORDERS / size);
    const side = (code) =>
      serverCpu(async () => size * (await repeat(posts, 16, () => fetch(`/services/${code}/publish`, { body }))));
    return { trunkline: side(1), baseline: side(2) };
  },
};

const source = {
  name: 'body-source',
  title: 'undeclared fields in a polled list of N orders',
  baseline: 'the same poll without a contract',
  unit: 'row',
  sizes: [3000, 30_000],
  async open(size, stack) {
    const api = await openApi(size, stack, withSecret);
    const dispatcher = await openDispatcher(stack, {
      contract: defineContract({ orders: table(1, { body: Order }) }),
      sources: api.sources,
      services: [{ name: 'orders' }, { code: 2 }].map((service, n) => ({
        ...service,
        keep: { lastPerKey: size },
        source: { ...api.source, path: `/orders/${n}` },
      })),
    });
    return { trunkline: await api.poll(dispatcher, 1), baseline: await api.poll(dispatcher, 2) };
  },
};

export default [plainSender, post, source];
