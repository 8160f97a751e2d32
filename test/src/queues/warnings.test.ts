import assert from 'node:assert/strict';
import { test } from 'node:test';
import { silentLog } from '@trunkline/proto/internal';
import { connect as connectPublisher } from '@trunkline/publisher';
import { connect } from '@trunkline/subscriber';
import { startAmqp } from '../support/amqp-daemon.js';
import { logOf } from '../support/cli-daemon.js';
import { InProcessDaemon, quiet } from '../support/in-process-daemon.js';
import { until } from '../support/wait.js';

const services = [{ code: 1, name: 'orders', kind: 'queue', storage: 'memory', ackTimeout: '10m' }];

test('the worker and the dispatcher name session.patience when a job blocks for longer', async (t) => {
  const { daemon } = await startAmqp(t, { services, session: { heartbeat: '100ms', patience: '500ms' } });
  const warnings: string[] = [];
  const log = { ...silentLog, warn: (_fields: object, text: string) => void warnings.push(text) };
  await using client = await connect(daemon.address, { log, limits: { heartbeat: 100 } });
  await using publisher = await connectPublisher(daemon.address, quiet);
  await publisher.publish(1, 'video');
  client.consume(1, { group: 'g' }, ({ redelivered }) => {
    // A blocked process cannot observe the timeout, so it blocks for a multiple of it.
    if (!redelivered) Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 2000);
  });
  await until(() => warnings.some((text) => text.includes('session.patience')), 'the worker warns');
  await until(
    () => logOf(daemon.process).some(({ msg }) => /session\.patience/.test(String(msg))),
    'the dispatcher warns',
  );
});

test('the jobs of a lost session cause one warning, which does not blame the event loop', async (t) => {
  const local = await InProcessDaemon.start(t, services);
  const warnings: string[] = [];
  const log = { ...silentLog, warn: (_fields: object, text: string) => void warnings.push(text) };
  await using client = await connect(local.address, { log });
  const [worker] = local.dispatcher.peers.values();
  await using publisher = await connectPublisher(local.address, quiet);
  await publisher.publishMany(1, [{}, {}, {}]);
  let started = 0;
  client.consume(1, { group: 'g', concurrency: 3 }, async ({ signal }) => {
    if (++started <= 3) await new Promise((resolve) => signal.addEventListener('abort', resolve));
  });
  await until(() => started === 3, 'the jobs run');
  worker!.session.close('SESSION_LOST', 'the connection broke', true);
  await until(() => started === 6, 'the jobs run again');
  assert.equal(warnings.filter((text) => text.includes('is ignored')).length, 1);
  assert.doesNotMatch(warnings.join(), /event loop/);
});
