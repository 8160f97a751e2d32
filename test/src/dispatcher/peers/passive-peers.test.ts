import assert from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import { connect as connectProvider } from '@trunkline/publisher';
import { type Client, connect } from '@trunkline/subscriber';
import { InProcessDaemon, quiet } from '../../support/in-process-daemon.js';
import { until } from '../../support/wait.js';

const limits = { heartbeat: 500 };
const services = [
  { code: 1, overflow: ['dropOldest', 'block'] },
  { code: 2, kind: 'queue', storage: 'memory' },
];

async function start(t: TestContext, more: object = {}) {
  const local = await InProcessDaemon.start(t, services, {
    listen: ['tcp://127.0.0.1:0', 'ws://127.0.0.1:0'],
    ...more,
  });
  const [tcp, ws] = local.dispatcher.addresses as [string, string];
  /** Whether the newest session, once it has made its request, pauses instead of sending further heartbeats. */
  const pauses = async () => {
    const peer = [...local.dispatcher.peers.values()].at(-1)!;
    await until(() => peer.subscriptions > 0 || peer.provider !== undefined, 'the request has arrived');
    const pause = t.mock.method(peer.session.liveness, 'pause');
    const before = peer.session.messagesIn;
    await until(() => pause.mock.callCount() > 0 || peer.session.messagesIn >= before + 4, 'heartbeats have arrived');
    return pause.mock.callCount() > 0;
  };
  const client = async (address: string, use: (client: Client) => unknown, token = '') => {
    const made = await connect(address, { ...quiet, limits, token });
    t.after(() => made.close());
    use(made);
    return pauses();
  };
  return { tcp, ws, pauses, client };
}

const subscribe =
  (options: object = {}) =>
  (client: Client) =>
    client.subscribe(1, options, () => {}).on('error', () => {});

test('only a WebSocket client that nobody depends on may pause its heartbeats', async (t) => {
  const { tcp, ws, pauses, client } = await start(t);
  assert.equal(await client(ws, subscribe()), true);
  assert.equal(await client(ws, subscribe({ return: 'latest' })), true);
  assert.equal(await client(tcp, subscribe()), false);
  assert.equal(await client(ws, subscribe({ return: 'group', group: 'workers' })), false);
  assert.equal(await client(ws, subscribe({ overflow: 'block' })), false);
  assert.equal(await client(ws, (consumer) => consumer.consume(2, { group: 'workers' }, () => {})), false);
  const provider = await connectProvider(ws, { ...quiet, limits });
  t.after(() => provider.close());
  provider.provide(1, () => {});
  assert.equal(await pauses(), false);
});

test('a user who is near a limit keeps the timeout that frees a dead session', async (t) => {
  const roles = { viewer: { subscribe: [1], limits: { maxSessions: 3 } } };
  const { ws, client } = await start(t, { access: { roles, anonymous: 'viewer' } });
  assert.deepEqual([await client(ws, subscribe()), await client(ws, subscribe())], [true, false]);
});
