// Queries and invalidations, beside the handlers that follow their changes themselves.
import { call, command, defineContract, table, value } from '@trunkline/contract';
import * as z from 'zod';
import { idOf, NO_RERUNS, Order, openDispatcher, order, orders, range, repeat, until } from './setup.mjs';

const ROWS = 50_000;
const REQUESTS = 2000;
const Id = z.object({ id: z.int() });

const contract = defineContract({
  queried: table(1, { params: Id, body: Order }),
  provided: table(2, { params: Id, body: Order }),
  queriedList: value(3, { body: z.array(Order) }),
  providedList: value(4, { body: z.array(Order) }),
  editQueried: command(5, { params: Id }),
  editProvided: command(6, { params: Id }),
  one: value(7, { params: Id, body: Order }),
  lookup: call(8, { params: Id, body: Order }),
});

/** Serves the same rows as a query and with `provideTable`. `edit` changes the first row. */
async function openTables(size, stack) {
  const dispatcher = await openDispatcher(stack, { contract });
  const rows = orders(size);
  const tables = { ...dispatcher, edit: () => (rows[0] = order(0, rows[0].version + 1)) };
  dispatcher.provider.provideQuery(contract.queried, () => rows, idOf, NO_RERUNS);
  dispatcher.provider.provideTable(contract.provided, (writer) => {
    tables.replace = () => writer.replace(rows, idOf);
    return tables.replace();
  });
  return tables;
}

const firstRun = {
  name: 'query-open',
  title: 'opening a query of N orders',
  baseline: 'provideTable',
  unit: 'row',
  sizes: [100, 10_000],
  async open(size, stack) {
    const { client, totalCpu } = await openTables(size, stack);
    let id = 0;
    const load = async (service) => {
      await using rows = client.table(service, { id: id++ });
      await rows.ready();
    };
    const side = (service) => totalCpu(async () => size * (await repeat(ROWS / size, 1, () => load(service))));
    return { trunkline: side(contract.queried), baseline: side(contract.provided) };
  },
};

const editedTable = {
  name: 'query-command',
  title: 'a command that changes a query of N orders',
  baseline: 'its handler calls replace',
  unit: 'row',
  sizes: [100, 10_000],
  async open(size, stack) {
    const tables = await openTables(size, stack);
    const { provider, client, totalCpu, edit } = tables;
    const handler = (announce) => async () => {
      edit();
      await announce();
    };
    provider.provideCall(
      contract.editQueried,
      handler(() => provider.invalidate(contract.queried, { id: 0 })),
    );
    provider.provideCall(
      contract.editProvided,
      handler(() => tables.replace()),
    );
    const side = async (view, service) => {
      await client.table(view, { id: 0 }).ready();
      const send = () => client.command(service, { params: { id: 0 } });
      return totalCpu(async () => size * (await repeat(ROWS / size, 1, send)));
    };
    return {
      trunkline: await side(contract.queried, contract.editQueried),
      baseline: await side(contract.provided, contract.editProvided),
    };
  },
};

const changedValue = {
  name: 'query-value',
  title: 'a change of a queried value of N orders',
  baseline: 'provide with respond',
  unit: 'order',
  sizes: [10, 1000],
  async open(size, stack) {
    const { provider, client, totalCpu } = await openDispatcher(stack, { contract });
    const list = orders(size);
    let stream;
    provider.provideQuery(contract.queriedList, () => list, NO_RERUNS);
    provider.provide(contract.providedList, (subscription) => {
      stream = subscription;
      stream.respond(list);
    });
    const side = async (service, announce) => {
      let next = Promise.withResolvers();
      client.subscribe(service, {}, (message) => void next.resolve(message.json()));
      await next.promise;
      const change = async () => {
        next = Promise.withResolvers();
        list[0] = order(0, list[0].version + 1);
        await Promise.all([announce(), next.promise]);
      };
      return totalCpu(async () => size * (await repeat(Math.min(1000, ROWS / size), 1, change)));
    };
    return {
      trunkline: await side(contract.queriedList, () => provider.invalidate(contract.queriedList)),
      baseline: await side(contract.providedList, () => stream.respond(list)),
    };
  },
};

/** Opens streams of one order each, which changes with every run. */
async function openStreams(size, stack) {
  const dispatcher = await openDispatcher(stack, { contract });
  const { provider, client, totalCpu } = dispatcher;
  let version = 0;
  let missing = size;
  provider.provideQuery(contract.one, ({ params }) => order(params.id, ++version), NO_RERUNS);
  provider.provideCall(contract.lookup, ({ params }) => order(params.id));
  for (const id of range(size)) client.subscribe(contract.one, { params: { id } }, () => void missing--);
  await until(() => missing === 0);
  return {
    ...dispatcher,
    /** Measures a step that makes `count` streams run again. */
    reruns: (count, step) =>
      totalCpu(async () => {
        missing = count;
        await step();
        await until(() => missing === 0);
        return count;
      }),
    calls: (inFlight) =>
      totalCpu(() => repeat(REQUESTS, inFlight, (id) => client.request(contract.lookup, { params: { id } }))),
  };
}

const invalidation = (name, title, baseline, sidesOf) => ({
  name,
  title,
  baseline,
  unit: 'run',
  sizes: [2000, 20_000],
  open: async (size, stack) => sidesOf(await openStreams(size, stack), size),
});

export default [
  firstRun,
  editedTable,
  changedValue,
  invalidation('invalidate-one', 'invalidating one of N queries', 'a call', ({ provider, reruns, calls }) => ({
    trunkline: reruns(REQUESTS, () => repeat(REQUESTS, 16, (id) => provider.invalidate(contract.one, { id }))),
    baseline: calls(16),
  })),
  invalidation('invalidate-http', 'invalidating one of N queries over HTTP', 'a call over HTTP', (streams) => {
    const posts = (path, bodyOf) => () =>
      repeat(REQUESTS, 16, (id) => streams.fetch(path, { body: JSON.stringify(bodyOf(id)) }));
    return {
      trunkline: streams.reruns(
        REQUESTS,
        posts('/api/do', (id) => ({ do: 'invalidate', code: 7, params: { id } })),
      ),
      baseline: streams.totalCpu(posts('/services/8/request', (id) => ({ id }))),
    };
  }),
  invalidation('invalidate-all', 'invalidating all of N queries', 'a call', ({ provider, reruns, calls }, size) => ({
    trunkline: reruns(size, () => provider.invalidate(contract.one)),
    baseline: calls(4),
  })),
];
