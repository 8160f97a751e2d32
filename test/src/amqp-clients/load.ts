import { setTimeout as pause } from 'node:timers/promises';
import amqplib, { type ChannelModel, type ConfirmChannel } from 'amqplib';
import type { DeliveryLedger } from './delivery-ledger.js';

export const EXCHANGE = 'load';
/** Binding pattern of each queue. Each publisher uses its own name as the routing key. */
export const BINDINGS: Readonly<Record<string, string>> = { everything: '#', shared: '*', first: 'p0' };
/** Queue to which consumers publish a receipt after acknowledging messages. */
const RECEIPTS = 'receipts';
/** Consumer backlog above which publishers pause, in messages. */
const MAX_BEHIND = 20_000;
/** Delay between reconnection attempts, in milliseconds. */
const RETRY = 50;

export async function declare(channel: ConfirmChannel): Promise<void> {
  await channel.assertExchange(EXCHANGE, 'topic', { durable: true });
  for (const [queue, pattern] of Object.entries(BINDINGS)) {
    await channel.assertQueue(queue, { durable: true });
    await channel.bindQueue(queue, EXCHANGE, pattern);
  }
  await channel.assertQueue(RECEIPTS, { durable: true, arguments: { 'x-max-length': 10 } });
}

/** An amqplib client that reconnects whenever it loses its connection. */
abstract class AmqpPeer {
  protected running = true;
  private connection: ChannelModel | undefined = undefined;
  private readonly over: Promise<void>;

  constructor(private readonly url: string) {
    this.over = this.live();
  }

  private async live(): Promise<void> {
    while (this.running) {
      try {
        const connection = await amqplib.connect(this.url);
        this.connection = connection;
        const closed = new Promise((resolve) => connection.on('close', resolve));
        connection.on('error', () => {});
        const channel = await connection.createConfirmChannel();
        channel.on('error', () => {});
        await this.use(channel);
        await closed;
      } catch {
        // The dispatcher is down, or was killed during a declaration.
      }
      if (this.running) await pause(RETRY);
    }
  }

  /** Declares the topology and starts work on a new connection. */
  protected abstract use(channel: ConfirmChannel): Promise<void>;

  async close(): Promise<void> {
    this.running = false;
    await this.connection?.close().catch(() => undefined);
    await this.over;
  }
}

/**
 * Publishes numbered messages with up to `atOnce` in flight. Publishes left unconfirmed by a lost connection are not
 * retried.
 */
export class LoadPublisher extends AmqpPeer {
  private next = 1;
  private open = 0;
  private ending = false;

  constructor(
    url: string,
    private readonly name: string,
    private readonly ledger: DeliveryLedger,
    private readonly atOnce = 200,
  ) {
    super(url);
  }

  protected async use(channel: ConfirmChannel): Promise<void> {
    await declare(channel);
    let isOver = false;
    channel.on('close', () => {
      isOver = true;
    });
    const publish = () => {
      if (isOver || this.ending) return;
      if (this.ledger.behind('everything') > MAX_BEHIND) {
        setTimeout(publish, 100);
        return;
      }
      const body = `${this.name}.${this.next++}`;
      this.open++;
      channel.publish(EXCHANGE, this.name, Buffer.from(body), { persistent: true }, (error: unknown) => {
        this.open--;
        if (error === null) this.ledger.confirmed.add(body);
        else if (String(error).includes('nacked')) this.ledger.refused++;
        else this.ledger.unknown++;
        setImmediate(publish);
      });
    };
    for (let count = 0; count < this.atOnce; count++) publish();
  }

  get isDone(): boolean {
    return this.open === 0;
  }

  /** Stops publishing. `isDone` becomes true when no publish is in flight. */
  finish(): void {
    this.ending = true;
  }
}

/**
 * Consumes and acknowledges messages. AMQP does not confirm acknowledgements, so the consumer publishes a receipt after
 * them. Once the receipt is confirmed, the acknowledgements are also stored.
 */
export class LoadConsumer extends AmqpPeer {
  constructor(
    url: string,
    private readonly queue: string,
    private readonly ledger: DeliveryLedger,
  ) {
    super(url);
  }

  protected async use(channel: ConfirmChannel): Promise<void> {
    await declare(channel);
    await channel.prefetch(100);
    const newest = new Map<string, number>();
    const { ledger, queue } = this;
    let acked: string[] = [];
    const receipt = () => {
      const bodies = acked;
      acked = [];
      try {
        channel.sendToQueue(RECEIPTS, Buffer.from('done'), { persistent: true }, (error: unknown) => {
          if (error === null) ledger.stored(queue, bodies);
        });
      } catch {
        // The channel is closed.
      }
    };
    await channel.consume(queue, (message) => {
      if (message === null) return;
      const body = message.content.toString();
      ledger.deliver(queue, body, message.fields.redelivered, newest);
      const ack = () => {
        try {
          channel.ack(message);
        } catch {
          return; // The channel is closed.
        }
        acked.push(body);
        if (acked.length === 1) setImmediate(receipt);
      };
      // Acknowledge every third message late, out of order.
      if (message.fields.deliveryTag % 3 === 0) setTimeout(ack, message.fields.deliveryTag % 20);
      else ack();
    });
  }
}
