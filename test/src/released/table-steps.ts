import assert from 'node:assert/strict';
import { isDeepStrictEqual } from 'node:util';
import type { ProvidedTable, Provider } from '@trunkline/publisher';
import type { Client } from '@trunkline/subscriber';
import { until } from '../support/wait.js';

/** Takes a table through a load, a poll, an outage, an exception and a lost provider, and checks each state. */
export async function followTable(code: number, client: Client, connect: () => Promise<Provider>): Promise<void> {
  const calls: ProvidedTable[] = [];
  const nextCall = async () => {
    await until(() => calls.length > 0, 'the handler is called');
    return calls.shift()!;
  };
  await using provider = await connect();
  provider.provideTable(code, (table) => calls.push(table));
  const seen = client.table(code);
  const states: object[] = [];
  const state = () => ({ status: seen.status, ...Object.fromEntries(seen) });
  seen.on('change', () => seen.status !== 'loading' && states.push(state()));
  const shows = async (expected: object) => {
    await until(() => isDeepStrictEqual(state(), expected), JSON.stringify(expected));
    for (const each of states.splice(0)) assert.deepEqual(each, expected);
  };

  const first = await nextCall();
  void first.replace(Promise.resolve(Object.entries({ a: 1, b: 1, c: 1 })));
  first.set('a', 2);
  await shows({ status: 'live', a: 2, b: 1, c: 1 });
  await first.replace(Object.entries({ a: 2, b: 1 }));
  await shows({ status: 'live', a: 2, b: 1 });
  first.stale('the feed is down');
  await shows({ status: 'stale', a: 2, b: 1 });
  await first.replace(Object.entries({ a: 2, d: 1 }));
  await shows({ status: 'live', a: 2, d: 1 });
  void first.replace(Promise.reject(new Error('the query failed')));
  const second = await nextCall();
  await shows({ status: 'stale', a: 2, d: 1 });
  await second.replace(Object.entries({ d: 1, e: 1 }));
  await shows({ status: 'live', d: 1, e: 1 });
  await using standby = await connect();
  standby.provideTable(code, (table) => calls.push(table));
  await provider.close();
  const third = await nextCall();
  await shows({ status: 'stale', d: 1, e: 1 });
  await third.replace([]);
  await shows({ status: 'live' });
}
