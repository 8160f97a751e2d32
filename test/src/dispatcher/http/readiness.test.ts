import assert from 'node:assert/strict';
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { connect } from 'node:net';
import { join } from 'node:path';
import { test } from 'node:test';
import { Daemon } from '@trunkline/dispatcher';
import { silentLog } from '@trunkline/proto/internal';
import { connect as connectPublisher } from '@trunkline/publisher';
import { connect as connectClient, type QueueMessage } from '@trunkline/subscriber';
import { pino } from 'pino';
import { adminFetch } from '../../support/admin-token.js';
import { temporaryFolder } from '../../support/cli-daemon.js';
import { InProcessDaemon } from '../../support/in-process-daemon.js';
import { MemoryHttpDispatcher } from '../../support/memory-http-dispatcher.js';
import { pushed } from '../../support/pushed.js';
import { until } from '../../support/wait.js';

const listeners = { http: '127.0.0.1:0', amqp: { address: '127.0.0.1:0' } };

test('/readyz and the management API answer 503 until the AMQP port is open', async (t) => {
  const file = join(temporaryFolder(t), 'trunkline.json');
  const amqp = { ...listeners.amqp, definitions: { queues: [{ name: 'orders', durable: true }] } };
  const more = { dataDirectory: 'data', tokens: ['right'], services: [] };
  writeFileSync(file, JSON.stringify({ listen: ['tcp://127.0.0.1:0'], ...listeners, amqp, ...more }));
  const logged: { http?: string; amqp?: string[] }[] = [];
  await fetch('data:,');
  const starting = Daemon.start({ file, log: pino({}, { write: (line) => void logged.push(JSON.parse(line)) }) });
  t.after(async () => (await starting).stop());
  const address = () => logged.find(({ http }) => http !== undefined)?.http;
  await until(() => address() !== undefined, 'the HTTP port is open');
  const headers = { authorization: `Basic ${btoa('deploy:right')}` };
  const poll = (path: string) =>
    until(async () => {
      const { status } = await fetch(address() + path, { headers, method: 'HEAD' });
      if (status === 503) return false;
      assert.deepEqual([status, logged.some((line) => line.amqp !== undefined)], [200, true], path);
      return true;
    }, `${path} answers`);
  await Promise.all([poll('/readyz'), poll('/api/overview')]);
});

test('/readyz answers 503 as soon as a shutdown begins', async (t) => {
  const local = await InProcessDaemon.start(t, [], listeners);
  // A client that does not answer connection.close keeps the shutdown in its first phase.
  const port = Number(new URL(local.dispatcher.amqpAddresses[0]!).port);
  const client = connect({ port, host: '127.0.0.1', allowHalfOpen: true }).on('error', () => {});
  client.write('AMQP\x00\x00\x09\x01');
  await once(client, 'data');
  const stopped = local.daemon.stop();
  const status = await fetch(`${local.dispatcher.httpAddress}/readyz`).then((response) => response.status, String);
  client.destroy();
  await stopped;
  assert.notEqual(status, 200);
});

test('a job can open a WebSocket and publish during a shutdown, while plain HTTP gets 503', async (t) => {
  const more = { http: listeners.http, dataDirectory: 'data', drain: '1m' };
  const local = await InProcessDaemon.start(t, [{ code: 1, kind: 'queue' }, { code: 2 }], more);
  const base = local.dispatcher.httpAddress!;
  const address = `${base.replace('http', 'ws')}/trunkline`;
  const publish = async () => {
    await using publisher = await connectPublisher(address, { log: silentLog });
    return await publisher.publish(1, 'job');
  };
  await using worker = await connectClient(address, { log: silentLog });
  await publish();
  const job = await new Promise<QueueMessage>((resolve) => worker.consume(1, { group: 'g', ack: 'manual' }, resolve));
  const stopped = local.daemon.stop();
  assert.equal((await fetch(`${base}/services/2/value`)).status, 503);
  assert.equal(await publish(), 2);
  await job.ack();
  assert.equal((await stopped).unacknowledged, 0);
});

test('a dispatcher that is not ready says whether it is starting or shutting down', async (t) => {
  const port = await MemoryHttpDispatcher.open(t, []);
  for (const [state, message] of [
    ['opening', 'the dispatcher is still starting'],
    ['closing', 'the dispatcher is shutting down'],
  ] as const) {
    port.server.otherListeners = state;
    const { error } = (await port.request('/api/overview')).json<{ error: object }>();
    assert.deepEqual(error, { code: 'SHUTTING_DOWN', message, retryable: true });
  }
});

test('during shutdownDelay, a dispatcher is not ready, serves everything and ends keep-alive', async (t) => {
  const more = { http: listeners.http, shutdownDelay: '1h' };
  const local = await InProcessDaemon.start(t, [{ code: 1 }, { code: 2, ...pushed }, { code: 3 }], more);
  const { httpAddress, addresses, core } = local.dispatcher;
  const idle = connect(Number(new URL(httpAddress!).port), '127.0.0.1');
  idle.write('GET /healthz HTTP/1.1\r\n\r\n');
  await once(idle, 'data');
  const ask = async (path: string) => {
    const { status, headers, body } = await adminFetch(httpAddress + path);
    await body?.cancel();
    return `${status} ${headers.get('connection')}`;
  };
  const early = ask('/services/1/value');
  await until(() => local.dispatcher.registry.streamCount === 1, 'the call waits for a provider');

  const { timers } = core.context;
  const start = t.mock.method(timers, 'start');
  const stopped = local.daemon.stop();
  const [delay] = start.mock.calls.find(({ arguments: [, ms] }) => ms === 3_600_000)!.arguments;
  try {
    for (const query of ['', '?cluster', '?streams']) assert.equal(await ask(`/readyz${query}`), '503 close');
    await using provider = await connectPublisher(addresses[0]!, { log: silentLog });
    provider.provideCall(1, () => 'answer');
    assert.deepEqual(
      [await early, await ask('/services/1/value'), await ask('/api/status')],
      Array(3).fill('200 close'),
    );
    assert.equal(await ask('/services/2/stream'), '200 keep-alive');
    assert.deepEqual([idle.closed, core.isDraining], [false, false]);

    // A running call keeps the listener open, so only the end of the delay can close the idle connection.
    await using caller = await connectClient(addresses[0]!, { log: silentLog });
    provider.provideCall(3, () => {
      timers.start(delay, 0);
      return once(idle, 'close').then(() => 'closed');
    });
    assert.equal((await caller.request(3)).text(), 'closed');
  } finally {
    timers.start(delay, 0);
    await stopped;
  }
});
