import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { QueueMessage } from '@trunkline/subscriber/core';
import { decodeGroup, encodeGroup } from '../../../dispatcher/dist/queues/groups/group-record.js';
import { QUEUE, settled, startQueueSystem, stored, texts } from '../support/memory-queue-system.js';

test('a paused group gets no deliveries but can acknowledge, other groups continue, and the pause survives a restart', async () => {
  const system = await startQueueSystem();
  const provider = system.provider();
  const client = system.client();
  const publish = (...bodies: string[]) =>
    settled(
      system,
      provider.publishMany(
        QUEUE,
        bodies.map((body) => ({ body })),
      ),
    );
  const held: QueueMessage[] = [];
  const all: QueueMessage[] = [];
  client.consume(QUEUE, { group: 'g', ack: 'manual' }, (message) => void held.push(message));
  client.consume(QUEUE, { group: 'other' }, (message) => void all.push(message));
  await stored(system);
  await publish('1', '2', '3');
  await stored(system);
  assert.equal(await settled(system, client.queues.pauseGroup(QUEUE, 'g')), true);
  assert.equal(await settled(system, client.queues.pauseGroup(QUEUE, 'g')), false);
  await publish('4');
  await settled(system, held[0]!.ack());
  held[1]!.nack();
  await stored(system);
  assert.deepEqual(
    [texts(held), texts(all)],
    [
      ['1', '2', '3'],
      ['1', '2', '3', '4'],
    ],
  );
  const shown = async () => {
    const [queue] = await settled(system, client.queues.list());
    return queue!.groups.find(({ name }) => name === 'g')!;
  };
  assert.deepEqual([(await shown()).paused, (await shown()).waiting], [true, 2]);

  held.splice(0);
  await system.server.restart();
  await system.advance(3000);
  await publish('5');
  assert.equal((await shown()).paused, true);
  assert.deepEqual([texts(held), texts(all).at(-1)], [[], '5']);
  assert.equal(await settled(system, client.queues.resumeGroup(QUEUE, 'g')), true);
  await stored(system);
  assert.deepEqual(held.map((message) => message.text()).sort(), ['2', '3', '4', '5']);
  assert.equal((await shown()).paused, false);
});

test('the overview reports a paused group with a backlog and the command to resume it', async () => {
  const system = await startQueueSystem();
  const client = system.client();
  client.consume(QUEUE, { group: 'g' }, () => {});
  await stored(system);
  await settled(system, client.queues.pauseGroup(QUEUE, 'g'));
  const overview = async () =>
    (await settled(system, client.request(0, { params: { show: 'overview' } }))).json() as {
      items: { text: string; command: string }[];
    };
  assert.deepEqual((await overview()).items, []);
  await settled(system, system.provider().publish(QUEUE, 'x'));
  const [item] = (await overview()).items;
  assert.match(item!.text, /group g is paused, 1 message waiting/);
  assert.equal(item!.command, `trunkline resume ${QUEUE} --group g`);
});

test('pausing a group appends one byte to its stored record', () => {
  const lost = { count: 0, first: 0, last: 0 };
  const head = { filter: 'true', position: 5, next: 9, reserved: 12, begun: [], lost, active: true, paused: false };
  const bytes = encodeGroup(head);
  const paused = encodeGroup({ ...head, paused: true });
  assert.deepEqual([...paused], [...bytes, 1]);
  assert.deepEqual([decodeGroup(bytes), decodeGroup(paused)], [head, { ...head, paused: true }]);
});
