// Status 404 refuses only a request that is not known to have had data.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { InProcessDaemon } from '../support/in-process-daemon.js';
import { freePort } from '../support/process-system.js';
import { until } from '../support/wait.js';
import { connectClient, observe, startApi } from './harness.js';
import { HOUR, machineOf } from './saving-machine.js';
import { PATIENCE } from './servers.js';
import { RecordingSubscription, SimulatedApi } from './simulated-api.js';

const NOT_FOUND = 'api: the source answered 404';

test('a subscriber that resumes after a restart is stale during a 404, and recovers', async (t) => {
  let status = 200;
  const api = await startApi(t, (_, response) => response.writeHead(status).end(`${api.requests.length}\n`));
  const local = await InProcessDaemon.open(t, {
    listen: [`tcp://127.0.0.1:${await freePort()}`],
    sources: { api: { http: api.url, budget: '100/1s' } },
    services: [
      { code: 1, source: { name: 'api', path: '/', every: '500ms' } },
      { code: 2, source: { name: 'api', path: '/', stream: 'lines' } },
    ],
  });
  const client = await connectClient(t, local.address);
  const streams = [observe(client, 1), observe(client, 2)];
  await until(() => streams.every(({ texts }) => texts.length > 0), 'both have data', PATIENCE);
  await local.daemon.stop();
  status = 404;
  await local.run();
  await until(() => streams.every(({ reasons, end }) => end ?? reasons.includes(NOT_FOUND)), 'the 404', PATIENCE);
  for (const { texts } of streams) texts.length = 0;
  status = 200;
  await until(() => streams.every(({ texts, end }) => end ?? texts.length > 0), 'both have recovered', PATIENCE);
  assert.deepEqual([streams[0]!.end, streams[1]!.end], [undefined, undefined]);
});

test('a remembered 404 refuses new streams for "grace", but not one that resumes', async () => {
  const api = new SimulatedApi({ budget: '100/1s' }, { every: '1s' });
  api.answer = () => ({ status: 404 });
  for (let count = 0; count < 5; count++) {
    const { events } = api.subscribe(1);
    await api.run(8);
    assert.deepEqual(events, [`end: ${NOT_FOUND}`]);
  }
  assert.deepEqual(api.timesOf(1), [0, 32]);
  const resumed = new RecordingSubscription({ id: 1 });
  const outlet = resumed.outlet();
  api.source.join(api.services[0]!, outlet);
  outlet.setDemand({ users: [], begun: false, repeated: false, resumed: true });
  api.answer = () => ({ body: '1' });
  await api.run(5);
  assert.deepEqual(resumed.events, [`stale: ${NOT_FOUND}`, '1']);
});

test('a request with a saved result survives a 404, even if the result is too old to be shown', async (t) => {
  const start = machineOf(t);
  const service = { maxSavedAge: '2h' };
  await start({ service }).read();
  const api = start({ service, downtime: 3 * HOUR });
  api.answer = () => ({ status: 404 });
  assert.deepEqual(await api.read(), [`stale: ${NOT_FOUND}`]);
});
