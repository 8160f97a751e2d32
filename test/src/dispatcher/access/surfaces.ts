// Every way to use a dispatcher with credentials, each as a client that keeps going until it is stopped.

import type { TestContext } from 'node:test';
import { setTimeout as pause } from 'node:timers/promises';
import { connect as connectPublisher } from '@trunkline/publisher';
import { connect } from '@trunkline/subscriber';
import { quiet } from '../../support/in-process-daemon.js';
import type { SecuredDaemon } from './secured-daemon.js';

export const LIVE = 1;
export const SOURCE = 2;
export const SINK = 3;
export const PROVIDED = { from: 10, to: 19 };
const INTERVAL_MS = 40;

/** A user whose clients all present its current token. */
export class User {
  /** Functions that hand a new token to an open AMQP connection. */
  readonly renewals: ((token: string) => Promise<unknown>)[] = [];

  /** @param code The first of two service codes that only this user provides. */
  constructor(
    readonly name: string,
    public token: string,
    readonly code: number,
  ) {}
}

interface Use {
  readonly t: TestContext;
  readonly daemon: SecuredDaemon;
  readonly user: User;
  /** Counts one successful use. */
  readonly used: () => void;
}

/** Repeats an operation until the test ends, and ignores its failures. */
export function repeat(t: TestContext, operation: () => unknown): void {
  let isRunning = true;
  t.after(() => {
    isRunning = false;
  });
  void (async () => {
    while (isRunning) {
      await Promise.resolve().then(operation).catch(ignore);
      await pause(INTERVAL_MS);
    }
  })();
}

function ignore(): void {}

function sessionSurfaces(prefix: string, addressOf: (daemon: SecuredDaemon) => string, offset: number) {
  const options = (user: User) => ({ ...quiet, token: () => user.token });
  const subscriber = async ({ t, daemon, user }: Use) => {
    const client = await connect(addressOf(daemon), options(user));
    t.after(() => client.close());
    client.on('error', ignore);
    return client;
  };
  const publisher = async ({ t, daemon, user }: Use) => {
    const client = await connectPublisher(addressOf(daemon), options(user));
    t.after(() => client.close());
    client.on('error', ignore);
    return client;
  };
  const surfaces: Record<string, (use: Use) => Promise<unknown>> = {
    subscribe: async (use) => void (await subscriber(use)).subscribe(LIVE, {}, use.used).on('error', ignore),
    async consume(use) {
      const group = `${use.user.name} ${prefix}`;
      (await subscriber(use)).consume(SOURCE, { group }, use.used).on('error', ignore);
    },
    async publish(use) {
      const client = await publisher(use);
      repeat(use.t, () => client.publish(SINK, 'text').then(use.used));
    },
    async provide(use) {
      const code = use.user.code + offset;
      (await publisher(use)).provide(code, () => {
        use.used();
        return 'answer';
      });
      const asker = await subscriber({ ...use, user: new User('owner', 'owner', 0) });
      repeat(use.t, () => asker.request(code, { timeoutMs: 1000 }));
    },
    async peek(use) {
      const client = await subscriber(use);
      repeat(use.t, () => client.queues.peek(SOURCE).then(use.used));
    },
    async 'live view'(use) {
      const params = { show: 'status', every: '250ms' };
      (await subscriber(use)).subscribe(0, { params }, use.used).on('error', ignore);
    },
  };
  return Object.fromEntries(Object.entries(surfaces).map(([name, start]) => [`${prefix} ${name}`, start]));
}

async function amqpChannel({ daemon, user }: Use) {
  const { connection, channel } = await daemon.amqp(user.name, user.token);
  user.renewals.push((token) => connection.updateSecret(Buffer.from(token), 'renewal'));
  return channel();
}

const polling =
  (request: (daemon: SecuredDaemon, user: User) => Promise<{ readonly ok: boolean }>) =>
  async ({ t, daemon, user, used }: Use) =>
    repeat(t, async () => (await request(daemon, user)).ok && used());

export const surfaces: Readonly<Record<string, (use: Use) => Promise<unknown>>> = {
  ...sessionSurfaces('TCP', ({ local }) => local.address, 0),
  ...sessionSurfaces('WebSocket', ({ url }) => `${url.replace('http', 'ws')}/trunkline`, 1),
  async 'AMQP publish'(use) {
    const channel = await amqpChannel(use);
    repeat(use.t, () => channel.publish('amq.direct', '', Buffer.from('text'), {}, (error) => error || use.used()));
  },
  async 'AMQP consume'(use) {
    const channel = await amqpChannel(use);
    const { queue } = await channel.assertQueue('');
    await channel.bindQueue(queue, 'amq.fanout', '');
    await channel.consume(queue, (message) => message && use.used(), { noAck: true });
  },
  async 'AMQP declare'(use) {
    const channel = await amqpChannel(use);
    repeat(use.t, () => channel.assertQueue('declared', { durable: false }).then(use.used));
  },
  'HTTP view': polling((daemon, { token }) => daemon.get(token, '/api/me')),
  'HTTP metrics': polling((daemon, { token }) => daemon.get(token, '/metrics')),
  'HTTP action': polling((daemon, { token }) => daemon.act(token, { do: 'peek', code: SOURCE })),
  'management view': polling((daemon, { name, token }) => daemon.manage(`${name}:${token}`, 'GET', 'vhosts')),
  'management action': polling((daemon, { name, token }) =>
    daemon.manage(`${name}:${token}`, 'PUT', 'queues/%2F/managed', { durable: false }),
  ),
  async 'HTTP live view'({ daemon, user, used }) {
    const headers = { authorization: `Bearer ${user.token}` };
    const { body } = await fetch(`${daemon.url}/api/status?every=250ms`, { headers });
    const write = (chunk: Uint8Array) => void (Buffer.from(chunk).includes('"counters"') && used());
    body!.pipeTo(new WritableStream({ write })).catch(ignore);
  },
};
