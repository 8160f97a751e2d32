// Ordinary data on its way through the SDK, filters, sources and HTTP.
import { once } from 'node:events';
import { createServer } from 'node:http';
import { jsonSender, openDispatcher, order, orders, ownCpu, range, until } from './setup.mjs';

const PARSED_ORDERS = 30_000;
const FILTERED_EVENTS = 10_000;
const longId = (n) => 1_745_000_000_000_000_000n + BigInt(n) * 4_194_304n;

const parsing = (name, title, referenceOf) => ({
  name,
  title: `json() of N orders with ${title}`,
  baseline: 'JSON.parse',
  unit: 'order',
  sizes: [3, 3000],
  async open(size, stack) {
    const { provider, client } = await openDispatcher(stack, { services: [{ code: 1 }] });
    provider.plain.provideCall(1, () => range(size, (n) => ({ ...order(n), reference: referenceOf(n) })));
    const message = await client.plain.request(1);
    const bytes = Buffer.from(message.body);
    const repeated = (parse) => ownCpu(() => size * range(PARSED_ORDERS / size, () => void parse()).length);
    return { trunkline: repeated(() => message.json()), baseline: repeated(() => JSON.parse(bytes.toString())) };
  },
});

const roleFilter = {
  name: 'role-filter',
  title: "a role's filter on a field, N users",
  baseline: 'one subscriber with a filter that parses each body',
  unit: 'event at the dispatcher',
  sizes: [10, 1000],
  async open(size, stack) {
    const { provider, client, connectUser, serverCpu } = await openDispatcher(stack, {
      services: [{ code: '1-2', overflow: ['block'] }],
      user: { subscribe: [1], filter: 'body.customer.id == claims.customer' },
    });
    const events = range(FILTERED_EVENTS, (n) => Buffer.from(JSON.stringify(order(n % 10))));
    let missing = 0;
    const side = (code) => {
      const send = jsonSender(provider, code);
      return serverCpu(async () => {
        missing = events.length;
        await send(events);
        await until(() => missing === 0);
        return events.length;
      });
    };
    const sides = { trunkline: side(1), baseline: side(2) };
    const count = () => void missing--;
    for (let n = 0; n < size; n++) await (await connectUser(n)).plain.subscribe(1, {}, count).accepted();
    await client.plain.subscribe(2, { filter: 'body.customer.id >= 0' }, count).accepted();
    return sides;
  },
};

/** Serves a list of orders, of which `change` replaces every hundredth, including the last. */
export async function openApi(size, stack, orderOf = order) {
  const api = { version: 0 };
  const list = range(size, orderOf);
  let body = JSON.stringify(list);
  api.change = () => {
    api.version++;
    for (let n = size - 1; n >= 0; n -= 100) list[n] = orderOf(n, api.version);
    body = JSON.stringify(list);
    return body;
  };
  const server = createServer((_, response) => response.setHeader('content-type', 'application/json').end(body));
  await once(server.listen(0, '127.0.0.1'), 'listening');
  stack.defer(() => server.close().closeAllConnections());
  api.sources = { api: { http: `http://127.0.0.1:${server.address().port}`, budget: '1000/1s' } };
  api.source = { name: 'api', path: '/orders', every: '1h', each: '/*', key: '/id' };
  /** Returns a measurement of a poll of the service with the given code. */
  api.poll = async ({ provider, client, serverCpu }, code) => {
    const table = client.plain.table(code);
    await table.ready();
    return serverCpu(async () => {
      api.change();
      await provider.plain.invalidate(code);
      await until(() => table.get(list.at(-1).id).version === api.version);
      return size;
    });
  };
  return api;
}

const poll = {
  name: 'poll',
  title: 'a polled list of N orders',
  baseline: 'parsing the list and comparing the text of each row',
  unit: 'row',
  sizes: [3000, 30_000],
  async open(size, stack) {
    const api = await openApi(size, stack);
    const services = [{ code: 1, keep: { lastPerKey: size }, source: api.source }];
    const dispatcher = await openDispatcher(stack, { sources: api.sources, services });
    const bytes = Buffer.from(api.change());
    let known = new Map();
    const compare = () => {
      const rows = new Map(JSON.parse(bytes.toString()).map((row) => [row.id, JSON.stringify(row)]));
      const changed = [...rows].filter(([key, row]) => known.get(key) !== row);
      known = rows;
      return Math.max(size, changed.length);
    };
    return { trunkline: await api.poll(dispatcher, 1), baseline: ownCpu(compare) };
  },
};

/** Resolves once a response has had `count` lines, and closes it. */
async function readLines(response, count) {
  let lines = 0;
  for await (const bytes of response) {
    for (let at = bytes.indexOf(10); at >= 0; at = bytes.indexOf(10, at + 1)) lines++;
    if (lines >= count) return;
  }
}

const jsonLines = {
  name: 'json-lines',
  title: 'a table of N orders as NDJSON',
  baseline: 'validating each row and joining the lines',
  unit: 'row at the dispatcher',
  sizes: [10_000, 100_000],
  async open(size, stack) {
    const services = [{ code: 1, keep: { lastPerKey: size }, limits: { maxKept: '128MiB' } }];
    const { provider, client, send, serverCpu } = await openDispatcher(stack, { services });
    const rows = orders(size);
    provider.plain.provideTable(1, (table) => table.replace(rows, ({ id }) => id));
    await client.plain.table(1).ready();
    const bodies = rows.map((row) => Buffer.from(JSON.stringify(row)));
    const lineOf = (bytes, n) => {
      const body = bytes.toString();
      JSON.parse(body);
      return `{"id":"epoch.${n}","code":1,"sequence":${n},"key":${JSON.stringify(rows[n].id)},"body":${body}}\n`;
    };
    return {
      trunkline: serverCpu(async () => (await readLines(await send('/services/1/stream'), size)) ?? size),
      baseline: ownCpu(() => Buffer.from(bodies.map(lineOf).join('')).length && size),
    };
  },
};

export default [
  parsing('json-ids', '19-digit IDs in strings', (n) => String(longId(n))),
  parsing('json-bigints', '19-digit integers', longId),
  roleFilter,
  poll,
  jsonLines,
];
