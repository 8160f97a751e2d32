import amqplib from 'amqplib';

/** Number of channels that declare concurrently. Each channel waits for a reply before it sends the next method. */
const CHANNELS = 200;
/** Maximum number of unconfirmed messages. */
const IN_FLIGHT = 1000;
const EXCHANGE = 'amq.direct';

async function withConnection(url, action) {
  const connection = await amqplib.connect(url, { noDelay: true });
  await action(connection);
  await connection.close();
}

/** Declares `count` durable queues with two bindings each. */
export const declare = ({ url, count }) =>
  withConnection(url, (connection) =>
    Promise.all(
      Array.from({ length: CHANNELS }, async (_, first) => {
        const channel = await connection.createChannel();
        for (let index = first; index < count; index += CHANNELS) {
          await channel.assertQueue(`q${index}`, { durable: true });
          for (const key of ['a', 'b']) await channel.bindQueue(`q${index}`, EXCHANGE, `${key}${index}`);
        }
      }),
    ),
  );

/** Publishes one persistent message to each queue through a binding, and fails if a message is unroutable. */
export const publishToEach = ({ url, count, size }) =>
  withConnection(url, async (connection) => {
    const channel = await connection.createConfirmChannel();
    const body = Buffer.alloc(size, 1);
    let returned = 0;
    channel.on('return', () => returned++);
    for (let index = 0; index < count; index++) {
      channel.publish(EXCHANGE, `a${index}`, body, { persistent: true, mandatory: true });
      if ((index + 1) % IN_FLIGHT === 0) await channel.waitForConfirms();
    }
    await channel.waitForConfirms();
    if (returned > 0) throw new Error(`${returned} of ${count} messages were unroutable`);
  });
