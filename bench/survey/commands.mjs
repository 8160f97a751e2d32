// Idempotent commands, and equal calls that share their runs.
import { call, command, defineContract } from '@trunkline/contract';
import * as z from 'zod';
import { Order, openDispatcher, order, orders, repeat } from './setup.mjs';

const REQUESTS = 2000;
const Orders = z.object({ id: z.int(), orders: z.array(Order) });
const contract = defineContract({
  idempotent: command(1, { params: Orders, body: Orders, idempotent: true }),
  echo: call(2, { params: Orders, body: Orders }),
  lookup: call(3, { params: z.object({ id: z.int() }), body: Order }),
});

const idempotent = (name, title, sidesOf) => ({
  name,
  title: `an idempotent command with N orders${title}`,
  baseline: 'a call',
  unit: 'order',
  sizes: [1, 30],
  async open(size, stack) {
    const dispatcher = await openDispatcher(stack, { contract });
    for (const service of [contract.idempotent, contract.echo])
      dispatcher.provider.provideCall(service, ({ params }) => params);
    const list = orders(size);
    const side = (send) =>
      dispatcher.totalCpu(async () => size * (await repeat(REQUESTS, 16, (id) => send({ id, orders: list }))));
    const { trunkline, baseline } = sidesOf(dispatcher);
    return { trunkline: side(trunkline), baseline: side(baseline) };
  },
});

const equalCalls = {
  name: 'equal-calls',
  title: 'equal calls, N in flight',
  baseline: 'distinct calls',
  unit: 'call',
  sizes: [100, 1000],
  async open(size, stack) {
    const { provider, client, totalCpu } = await openDispatcher(stack, { contract });
    provider.provideCall(contract.lookup, ({ params }) => order(params.id));
    const side = (idOf) =>
      totalCpu(() => repeat(5 * REQUESTS, size, (n) => client.request(contract.lookup, { params: { id: idOf(n) } })));
    return { trunkline: side(() => 0), baseline: side((n) => n) };
  },
};

export default [
  idempotent('command-sdk', '', ({ client }) => ({
    trunkline: (params) => client.command(contract.idempotent, { params }),
    baseline: (params) => client.request(contract.echo, { params }),
  })),
  idempotent('command-http', ' over HTTP', ({ fetch }) => ({
    trunkline: (params) =>
      fetch('/services/1/request', {
        body: JSON.stringify(params),
        headers: { 'idempotency-key': crypto.randomUUID() },
      }),
    baseline: (params) => fetch('/services/2/request', { body: JSON.stringify(params) }),
  })),
  equalCalls,
];
