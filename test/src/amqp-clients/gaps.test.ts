// AMQP has no event for a loss, so the next message has a header.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { connect as connectProvider } from '@trunkline/publisher';
import { connect } from '@trunkline/subscriber';
import amqplib, { type Message } from 'amqplib';
import { startAmqp } from '../support/amqp-daemon.js';
import { quiet } from '../support/in-process-daemon.js';
import { until } from '../support/wait.js';

const textOf = ({ content, properties }: Message) =>
  `${properties.headers?.['x-trunkline-gap'] === true ? 'gap+' : ''}${content}`;

test('the message after a gap has the header x-trunkline-gap', async (t) => {
  const definitions = {
    exchanges: [{ name: 'trades', type: 'topic' }],
    queues: [
      { name: 'all' },
      { name: 'bonds' },
      { name: 'full', arguments: { 'x-max-length': 0, 'x-overflow': 'reject-publish' } },
    ],
    bindings: [
      { source: 'trades', destination: 'all', routing_key: '#' },
      { source: 'trades', destination: 'bonds', routing_key: 'bond' },
      { source: 'trades', destination: 'full', routing_key: '#' },
    ],
  };
  const services = [
    { code: 1, record: { exchange: 'trades', params: [{}] } },
    { code: 2, kind: 'queue', amqp: 'late' },
    { code: 3, kind: 'queue', amqp: 'declared', groups: ['amqp'] },
  ];
  const { daemon, url } = await startAmqp(t, { services, amqp: { address: '127.0.0.1:0', definitions } });
  await using provider = await connectProvider(daemon.address, quiet);
  await using client = await connect(daemon.address, quiet);
  const connection = await amqplib.connect(url);
  connection.on('error', () => {});
  const channel = await connection.createChannel();
  const consume = async (queue: string, count: number) => {
    const texts: string[] = [];
    await channel.consume(queue, (message) => void texts.push(textOf(message!)), { noAck: true });
    await until(() => texts.length === count, `${queue} has delivered`);
    return texts.join(' ');
  };

  await t.test('in each queue of a recording, but not for the refusals of another queue', async () => {
    provider.provide(1, (run) => {
      run.respond('1', { key: 'bond' });
      run.gap();
      for (const [text, key] of [
        ['3', 'stock'],
        ['4', 'bond'],
        ['5', 'bond'],
      ] as const)
        run.respond(text, { key });
    });
    assert.equal(await consume('bonds', 3), '1 gap+4 5');
    const get = async () => (await channel.get('all')) as Message;
    const [first, second] = [await get(), await get()];
    channel.nack(second);
    assert.deepEqual([textOf(first), textOf(second), await consume('all', 3)], ['1', 'gap+3', 'gap+3 4 5']);
  });

  await t.test('for a late group amqp, unless the queue declares it', async () => {
    for (const code of [2, 3]) {
      await provider.publish(code, 'early');
      const consumer = client.consume(code, { group: 'native', ack: 'manual' });
      for await (const message of consumer) {
        await message.ack();
        break;
      }
      await provider.publishMany(code, [{ body: 'next' }, { body: 'last' }]);
    }
    assert.equal(await consume('late', 2), 'gap+next last');
    assert.equal(await consume('declared', 3), 'early next last');
  });
  await connection.close();
});
