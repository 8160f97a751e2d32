import { PublishWindow } from '../lib/publish-window.mjs';

/** AMQP client based on amqplib, the most common Node.js library, used as its documentation recommends. */
export class AmqplibClient {
  #connection;

  static async open(url) {
    const { default: amqp } = await import('amqplib');
    const client = new AmqplibClient();
    client.#connection = await amqp.connect(url, { noDelay: true });
    return client;
  }

  async publish({ exchange, key, body, persistent, inFlight, count }) {
    const channel = await this.#connection.createConfirmChannel();
    const publish = (bytes, stored) => void channel.publish(exchange, key, bytes, { persistent }, stored);
    const publishWindow = new PublishWindow(publish, body, inFlight, count);
    const ended = () => publishWindow.ended().then(() => publishWindow.stored);
    return { stop: () => publishWindow.stop().then(() => publishWindow.stored), ended };
  }

  /** Consumes the queues and acknowledges each message individually. */
  async consume({ queues, prefetch }, onMessages) {
    const channel = await this.#connection.createChannel();
    await channel.prefetch(prefetch);
    for (const queue of queues) {
      await channel.consume(queue, (message) => {
        channel.ack(message);
        onMessages(1);
      });
    }
    return () => {};
  }

  close() {
    return this.#connection.close();
  }
}
