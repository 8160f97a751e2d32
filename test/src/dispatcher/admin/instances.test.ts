import assert from 'node:assert/strict';
import { test } from 'node:test';
import { connect as connectProvider } from '@trunkline/publisher';
import { connect } from '@trunkline/subscriber';
import { InProcessDaemon, quiet } from '../../support/in-process-daemon.js';
import { MemoryDispatcher } from '../../support/memory-dispatcher.js';
import { ask, type Row } from './operator.js';

const QUEUE = 4001;
const first = async (made: Pick<MemoryDispatcher, 'dispatcher'>, show: string): Promise<Row> =>
  (await ask(made, { show })).items[0]!;

test('a request with the instance of a session does not reach the session that has its ID after a restart', async () => {
  const made = await MemoryDispatcher.start([{ code: 100 }]);
  await made.peer();
  const { id, instance } = await first(made, 'sessions');
  await made.restart();
  await made.peer();
  const successor = await first(made, 'sessions');
  assert.equal(successor.id, id);
  await assert.rejects(ask(made, { show: 'session', id, instance }), /does not exist/);
  assert.deepEqual(await ask(made, { do: 'kick', session: id, instance }), { kicked: false });
  assert.deepEqual(await ask(made, { do: 'kick', session: id, instance: successor.instance }), { kicked: true });
});

test('a request with the instance of a queue or group does not reach one that was declared again', async (t) => {
  const server = await InProcessDaemon.start(t, []);
  const [client, provider] = [await connect(server.address, quiet), await connectProvider(server.address, quiet)];
  t.after(() => Promise.all([client.close(), provider.close()]));
  const declare = async () => {
    await client.queues.declare(QUEUE, { storage: 'memory' });
    const consumer = client.consume(QUEUE, { group: 'workers' }, () => {});
    await consumer.accepted();
    await consumer.close();
    await provider.publish(QUEUE, 'job');
    const queue = await first(server, 'queues');
    return { queue: queue.instance, group: (queue.groups as Row[])[0]!.instance };
  };
  const old = await declare();
  await client.queues.delete(QUEUE);
  const current = await declare();
  const refused = (params: object) => assert.rejects(ask(server, { code: QUEUE, ...params }), /has been replaced/);
  for (const action of ['purge', 'remove', 'redrive', 'peek', 'deleteQueue'])
    await refused({ do: action, sequence: 1, instance: old.queue });
  for (const action of ['pauseGroup', 'resumeGroup', 'redeliver', 'deleteGroup'])
    await refused({ do: action, group: 'workers', instance: old.group });
  assert.deepEqual(await ask(server, { do: 'purge', code: QUEUE, instance: current.queue }), { purged: 1 });
  const deletion = { do: 'deleteGroup', code: QUEUE, group: 'workers', instance: current.group };
  assert.deepEqual(await ask(server, deletion), { deleted: true });
});
