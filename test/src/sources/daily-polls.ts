import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import type { TestContext } from 'node:test';
import { temporaryFolder } from '../support/cli-daemon.js';
import { quiet } from '../support/in-process-daemon.js';
import type { NatsServer } from '../support/nats-server.js';
import { ProcessSystem } from '../support/process-system.js';
import { until } from '../support/wait.js';
import { observe, startApi, stringParams } from './harness.js';
import { stop } from './rotation-scenario.js';
import { PATIENCE } from './servers.js';

/** Five daily polls with saved results, on a budget of ten. */
export async function startDailyPolls(t: TestContext) {
  const unanswered = new Set<string>();
  const api = await startApi(t, ({ url }, response) => unanswered.has(url!) || response.end(`"${url}"`));
  const dataDirectory = temporaryFolder(t);
  let reloads = 0;
  const sources = () => ({
    api: { http: api.url, budget: '10/1d', burst: 5, timeout: `${600 + reloads}s`, saveResults: true },
  });
  const services = [{ code: 2, params: stringParams('id'), source: { name: 'api', path: '/{id}', every: '24h' } }];
  return {
    unanswered,
    requested: () =>
      api.requests
        .map(({ url }) => url!.slice(1))
        .sort()
        .join(''),
    savedData: (): string =>
      JSON.parse(readFileSync(join(dataDirectory, 'source-results.json'), 'utf8')).records[0].data,

    /** Starts a dispatcher with a data directory, or a cluster node without one. */
    async add(node: string, nats?: NatsServer) {
      const storage = nats ? { cluster: { name: 'test', node, nats: [nats.url] } } : { dataDirectory };
      const system = await ProcessSystem.start({
        ...storage,
        session: {},
        drain: '10s',
        sources: sources(),
        services,
      } as never);
      t.after(() => system[Symbol.asyncDispose]());
      return system;
    },

    async expectValues(system: ProcessSystem, ids = 'abcde') {
      const client = await system.client({ ...quiet, limits: {} });
      const streams = [...ids].map((id) => observe(client, 2, { id }));
      await until(
        () => streams.every(({ texts, state }) => texts.length > 0 && state === 'live'),
        'all are live',
        PATIENCE,
      );
      assert.deepEqual(
        streams.map(({ texts }) => texts.at(-1)),
        [...ids].map((id) => `"/${id}"`),
      );
      await client.close();
    },

    async restart(system: ProcessSystem) {
      await stop(system);
      await system.startDispatcher();
    },

    async reload(system: ProcessSystem) {
      reloads++;
      system.write({ ...system.configuration, sources: sources() });
      const { length } = system.dispatcher.stderr;
      system.dispatcher.signal('SIGHUP');
      await until(() => system.dispatcher.stderr.includes('reload: applied', length), 'it has reloaded', PATIENCE);
    },
  };
}

export async function restartAndReload(t: TestContext, rounds: number): Promise<void> {
  const polls = await startDailyPolls(t);
  const system = await polls.add('a');
  await polls.expectValues(system);
  for (let round = 0; round < rounds; round++) {
    for (const disrupt of [polls.restart, polls.reload]) {
      await disrupt(system);
      await polls.expectValues(system);
    }
  }
  assert.equal(polls.requested(), 'abcde');
}
