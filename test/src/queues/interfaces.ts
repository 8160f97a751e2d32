import assert from 'node:assert/strict';
import type { TestContext } from 'node:test';
import { connect as connectPublisher, type Provider } from '@trunkline/publisher';
import { type Client, connect } from '@trunkline/subscriber';
import amqplib, { type ChannelModel, type ConfirmChannel } from 'amqplib';
import { adminFetch, guestLogin } from '../support/admin-token.js';
import { InProcessDaemon, quiet } from '../support/in-process-daemon.js';
import { until } from '../support/wait.js';

/** A configured queue, whose AMQP name is its name. */
export interface SharedQueue {
  readonly code: number;
  readonly name: string;
}

export interface PublishOptions {
  readonly tag?: string;
  readonly ttlMs?: number;
  readonly delayMs?: number;
  readonly id?: string;
}

export interface Taken {
  readonly body: string;
  readonly tag: string;
  readonly redelivered: boolean;
  readonly attrs: Readonly<Record<string, unknown>>;
}

/** The operations on a queue, as one interface offers them. All consumers are in the group "amqp". */
export interface QueueInterface {
  /** The publish options that the interface lacks. */
  readonly lacks: readonly (keyof PublishOptions)[];
  /** Returns whether the message was confirmed. */
  publish(queue: SharedQueue, body: string, options?: PublishOptions): Promise<boolean>;
  /** Waits for the next message, and acknowledges or requeues it. */
  take(queue: SharedQueue, outcome?: 'ack' | 'requeue'): Promise<Taken>;
  purge(queue: SharedQueue): Promise<unknown>;
}

/** A dispatcher with a client for each of its interfaces. */
export interface Site {
  readonly client: Client;
  readonly channel: ConfirmChannel;
  readonly http: string;
  readonly interfaces: Readonly<Record<'SDK' | 'AMQP' | 'HTTP', QueueInterface>>;
}

export async function startSite(t: TestContext, services: object[]): Promise<Site> {
  const closers: (() => Promise<unknown>)[] = [];
  t.after(() => Promise.all(closers.map((close) => close())));
  const settings = { http: '127.0.0.1:0', amqp: { address: '127.0.0.1:0' }, dataDirectory: 'data' };
  const { address, dispatcher } = await InProcessDaemon.start(t, services, settings);
  const [client, publisher] = [await connect(address, quiet), await connectPublisher(address, quiet)];
  const connection = await amqplib.connect(dispatcher.amqpAddresses[0]!, { noDelay: true });
  for (const each of [client, publisher, connection]) closers.push(() => each.close());
  const channel = await connection.createConfirmChannel();
  const http = dispatcher.httpAddress!;
  const interfaces = { SDK: overSdk(client, publisher), AMQP: overAmqp(connection, channel), HTTP: overHttp(http) };
  return { client, channel, http, interfaces };
}

/** Returns a function that waits for a queue's next delivery. The first call for a queue starts its consumer. */
function inboxes<T>(consume: (queue: SharedQueue, deliver: (delivery: T) => void) => unknown) {
  const all = new Map<number, T[]>();
  return async (queue: SharedQueue): Promise<T> => {
    const inbox = all.get(queue.code) ?? [];
    if (!all.has(queue.code)) await consume(queue, (delivery) => void inbox.push(delivery));
    all.set(queue.code, inbox);
    await until(() => inbox.length > 0, `${queue.name} delivers a message`);
    return inbox.shift()!;
  };
}

type Delivery = Taken & { settle(ack: boolean): unknown };

const takerOf =
  (next: (queue: SharedQueue) => Promise<Delivery>): QueueInterface['take'] =>
  async (queue, outcome = 'ack') => {
    const { settle, ...taken } = await next(queue);
    await settle(outcome === 'ack');
    return taken;
  };

function overSdk(client: Client, publisher: Provider): QueueInterface {
  const next = inboxes<Delivery>(({ code }, deliver) =>
    client
      .consume(code, { group: 'amqp', window: 1, ack: 'manual' }, (message) => {
        const { redelivered, tag, attrs } = message;
        const settle = (ack: boolean) => (ack ? message.ack() : message.nack());
        deliver({ body: message.text(), tag, redelivered, attrs, settle });
      })
      .accepted(),
  );
  return {
    lacks: [],
    publish: ({ code }, body, options) =>
      publisher.publish(code, Buffer.from(body), options).then(
        () => true,
        () => false,
      ),
    take: takerOf(next),
    purge: ({ code }) => client.queues.purge(code),
  };
}

function overAmqp(connection: ChannelModel, shared: ConfirmChannel): QueueInterface {
  const next = inboxes<Delivery>(async ({ name }, deliver) => {
    const channel = await connection.createChannel();
    await channel.prefetch(1);
    await channel.consume(name, (message) => {
      const { content, fields, properties } = message!;
      const settle = (ack: boolean) => (ack ? channel.ack(message!) : channel.nack(message!));
      const { type: tag = '', headers: attrs = {} } = properties;
      deliver({ body: String(content), tag, redelivered: fields.redelivered, attrs, settle });
    });
  });
  return {
    lacks: ['delayMs', 'id'],
    publish: ({ name }, body, { tag, ttlMs } = {}) =>
      new Promise((resolve) => {
        const properties = { ...(tag && { type: tag }), ...(ttlMs && { expiration: ttlMs }) };
        shared.sendToQueue(name, Buffer.from(body), properties, (error) => resolve(!error));
      }),
    take: takerOf(next),
    purge: ({ name }) => shared.purgeQueue(name),
  };
}

interface ManagementMessage {
  readonly payload: string;
  readonly redelivered: boolean;
  readonly properties: { readonly type?: string; readonly headers?: Record<string, unknown> };
}

/** Publishes over plain HTTP, consumes through the management API, and purges through the admin API. */
function overHttp(http: string): QueueInterface {
  const post = async (path: string, body: object, headers = {}) => {
    const request = { body: JSON.stringify(body), headers: { 'content-type': 'application/json', ...headers } };
    const response = await adminFetch(`${http}/api/${path}`, { method: 'POST', ...request });
    const text = await response.text();
    assert.ok(response.ok, text);
    return JSON.parse(text) as unknown;
  };
  return {
    lacks: [],
    async publish({ name }, body, { ttlMs, delayMs, ...texts } = {}) {
      const times = { ...(ttlMs && { ttl: `${ttlMs}ms` }), ...(delayMs && { delay: `${delayMs}ms` }) };
      const url = `${http}/queues/${name}?${new URLSearchParams({ ...texts, ...times })}`;
      const headers = { 'content-type': 'application/octet-stream' };
      const response = await fetch(url, { method: 'POST', headers, body });
      await response.text();
      return response.ok;
    },
    async take({ name }, outcome = 'ack') {
      const login = { authorization: guestLogin(http) };
      const fields = { ackmode: `ack_requeue_${outcome === 'requeue'}` };
      let got: ManagementMessage[] = [];
      await until(async () => {
        got = (await post(`queues/%2F/${name}/get`, fields, login)) as ManagementMessage[];
        return got.length > 0;
      }, `${name} delivers a message`);
      const { payload: body, redelivered, properties } = got[0]!;
      return { body, redelivered, tag: properties.type ?? '', attrs: properties.headers ?? {} };
    },
    purge: ({ code }) => post('do', { do: 'purge', code }),
  };
}
