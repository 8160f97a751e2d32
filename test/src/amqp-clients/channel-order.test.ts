import assert from 'node:assert/strict';
import { test } from 'node:test';
import amqp from 'amqplib';
import { startAmqp } from '../support/amqp-daemon.js';

test("a channel's methods act on the messages that it has just published", async (context) => {
  const { url } = await startAmqp(context);
  const connection = await amqp.connect(url, { noDelay: true });
  const observer = await connection.createChannel();
  const withMessages = async (queue: string, options: object = {}) => {
    const channel = (await connection.createChannel()).on('error', () => {});
    await channel.assertQueue(queue, { durable: true, ...options });
    const send = () => {
      for (const body of ['1', '2', '3']) channel.sendToQueue(queue, Buffer.from(body));
      return channel;
    };
    return { channel, send };
  };

  const plain = await withMessages('plain');
  assert.equal((await plain.send().checkQueue('plain')).messageCount, 3);
  assert.equal((await plain.send().purgeQueue('plain')).messageCount, 6);
  await assert.rejects(plain.send().deleteQueue('plain', { ifEmpty: true }), { code: 406 });

  await (await withMessages('closed')).send().close();
  assert.equal((await observer.checkQueue('closed')).messageCount, 3);

  const passing = await withMessages('passing', { autoDelete: true });
  const bodies: string[] = [];
  const { consumerTag } = await passing.channel.consume('passing', (message) => bodies.push(String(message?.content)));
  await passing.send().cancel(consumerTag);
  assert.deepEqual(bodies, ['1', '2', '3']);

  const dead = { deadLetterExchange: '', deadLetterRoutingKey: 'closed' };
  const short = await withMessages('short', { maxLength: 1, ...dead });
  assert.equal((await short.send().checkQueue('short')).messageCount, 1);

  // A new consumer receives the backlog before the next method can take it.
  const backlog = await withMessages('backlog');
  await backlog.send().consume('backlog', () => {});
  assert.equal((await backlog.channel.purgeQueue('backlog')).messageCount, 0);
  await connection.close();
});
