import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { temporaryFolder } from '../support/cli-daemon.js';
import { quiet } from '../support/in-process-daemon.js';
import { NatsServer } from '../support/nats-server.js';
import { requires } from '../support/requirements.js';
import { until } from '../support/wait.js';
import { restartAndReload, startDailyPolls } from './daily-polls.js';
import { connectClient, observe, startApi, startSources } from './harness.js';
import { PATIENCE } from './servers.js';

test(
  'five daily polls cost five requests through rolling restarts and the loss of every node',
  requires('nats-server'),
  async (t) => {
    await using nats = await NatsServer.start();
    const polls = await startDailyPolls(t);
    const nodes = await Promise.all([...'abc'].map((node) => polls.add(node, nats)));
    await polls.expectValues(nodes[0]!);
    for (const node of [...nodes, ...nodes]) {
      await polls.restart(node);
      await polls.expectValues(node);
    }
    await Promise.all(nodes.map(({ dispatcher }) => dispatcher.kill()));
    await nodes[0]!.startDispatcher();
    await polls.expectValues(nodes[0]!);
    assert.equal(polls.requested(), 'abcde');
  },
);

test('kill -9 repeats only the poll whose result was not saved', async (t) => {
  const polls = await startDailyPolls(t);
  const system = await polls.add('a');
  await polls.expectValues(system, 'abc');
  await polls.restart(system);
  const before = polls.savedData();
  await polls.expectValues(system, 'd');
  polls.unanswered.add('/e');
  const client = await system.client({ ...quiet, limits: {} });
  observe(client, 2, { id: 'e' });
  await until(
    () => polls.savedData() !== before && polls.requested() === 'abcde',
    'one is saved and one is sent',
    PATIENCE,
  );
  await client.close();
  await system.dispatcher.kill();
  polls.unanswered.clear();
  await system.startDispatcher();
  await polls.expectValues(system);
  assert.equal(polls.requested(), 'abcdee');
});

test('the results of a command and of a module survive a restart, unless they are invalidated', async (t) => {
  const api = await startApi(t, (_, response) => response.end(`${api.requests.length}`));
  const dataDirectory = temporaryFolder(t);
  const module = join(dataDirectory, 'module.mjs');
  writeFileSync(module, 'export default () => ({ message: (count) => ({ body: 10 * count }) });');
  const polled = { every: '1h', saveResults: true };
  const { local } = await startSources(
    t,
    { api: { http: api.url, budget: '100/1s', module } },
    [
      { code: 1, source: { name: 'api', path: '/', ...polled } },
      { code: 2, source: { command: [process.execPath, '-p', 'Math.random()'], ...polled } },
    ],
    { dataDirectory },
  );
  const restart = async () => {
    await local.daemon.stop();
    await local.run();
    return connectClient(t, local.address);
  };
  const values = async () => {
    const client = await restart();
    const streams = [1, 2].map((code) => observe(client, code));
    await until(() => streams.every(({ texts }) => texts.length > 0), 'both have a value', PATIENCE);
    return streams.map(({ texts }) => texts[0]);
  };
  const [, output] = await values();
  assert.deepEqual(await values(), ['10', output]);
  await (await restart()).request(0, { params: { do: 'invalidate', code: 1 } });
  assert.deepEqual(await values(), ['20', output]);
});

test('five daily polls cost five requests through 20 restarts and 20 reloads', (t) => restartAndReload(t, 20));
