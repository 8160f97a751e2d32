// Per-user services behind an edge, and in a cluster whose nodes disagree about `perUser` during a rolling reload.

import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { Daemon } from '@trunkline/dispatcher';
import { silentLog as log } from '@trunkline/proto/internal';
import { connect as connectProvider } from '@trunkline/publisher';
import { askForDeclaration, declarationOf } from '@trunkline/publisher/internal';
import { connect } from '@trunkline/subscriber';
import { ADA, access, BOB, USERS, userIn } from '../dispatcher/per-user/shop.js';
import { temporaryFolder } from '../support/cli-daemon.js';
import { relayTo } from '../support/memory-relays.js';
import { record } from '../support/memory-system.js';
import { NatsServer } from '../support/nats-server.js';
import { post } from '../support/posts.js';
import { pushed } from '../support/pushed.js';
import { requires } from '../support/requirements.js';
import { until } from '../support/wait.js';

const clustered = requires('nats-server');
const FORGED = { params: { user: 'ada' } };
const PATIENCE = 30_000;

const servicesWith = (perUser: boolean) =>
  [
    { code: 1, keep: 'last', resendAfter: '50ms', resendCap: '50ms' },
    { code: 2, ...pushed, keep: 'last' },
  ].map((service) => ({ ...service, ...(perUser && { perUser }) }));

async function start(t: TestContext, services: object[], more: object = {}) {
  const file = join(temporaryFolder(t), 'trunkline.json');
  const settings = { listen: ['tcp://127.0.0.1:0'], http: '127.0.0.1:0', drain: '50ms', access, ...more };
  const write = (list: object[]) => writeFileSync(file, JSON.stringify({ ...settings, services: list }));
  write(services);
  const daemon = await Daemon.start({ file, log: { ...log, level: 'warn' } });
  return {
    daemon,
    address: daemon.address,
    reload(perUser: boolean) {
      write(servicesWith(perUser));
      return daemon.reloadOrThrow();
    },
    async client(token: string) {
      const client = await connect(daemon.address, { log, token });
      t.after(() => client.close());
      return client;
    },
    push: (user: string) =>
      post(new URL(`/services/2/publish?params.user=${user}`, daemon.httpAddress).href, `"${user}"`, {
        authorization: 'Bearer backend',
      }),
    [Symbol.asyncDispose]: () => daemon[Symbol.asyncDispose](),
  };
}
type Node = Awaited<ReturnType<typeof start>>;

/** Answers with the user and the declaration, and lists its answers. */
async function provide(t: TestContext, address: string | string[]) {
  const provider = await connectProvider(address, { log, token: 'backend', everywhere: true });
  t.after(() => provider.close());
  const served: string[] = [];
  const handler = askForDeclaration((stream: { params: unknown; respond(body: string): unknown }) => {
    served.push(`${userIn(stream)}: ${declarationOf(stream)}`);
    stream.respond(served.at(-1)!);
  });
  provider.provide(1, handler);
  return served;
}

const nodeOf = (nats: NatsServer, node: string) => ({ cluster: { name: 'test', node, nats: [nats.url] } });

/** Waits until both nodes agree on the owner of each stream, and returns a user whose pushed stream node `b` owns. */
async function settle(...nodes: Node[]): Promise<string> {
  const states = () => nodes.flatMap(({ daemon }) => daemon.dispatcher.cluster!.nodes());
  await until(
    () => states().filter(({ state, share, behind }) => state === 'up' && share === 1 && !behind).length === 4,
    'the nodes have joined',
    PATIENCE,
  );
  const users = Array.from({ length: 100 }, (_, index) => `user${index}`);
  const isAtB = (user: string) =>
    nodes.every(({ daemon }) => daemon.dispatcher.cluster!.ownerOf(2, JSON.stringify({ user })) === 'b');
  await until(() => users.some(isAtB), 'node b owns a pushed stream', PATIENCE);
  return users.find(isAtB)!;
}

/** The subscription stays open. */
async function firstValue(node: Node, token: string, options = {}): Promise<string> {
  const lines = record((await node.client(token)).subscribe(1, options));
  await until(() => lines.length > 1, 'the subscription has a value', PATIENCE);
  return lines[1]!;
}

const refusalsAt = ({ daemon }: Node) => daemon.dispatcher.registry.service(1)!.totals.refused;

test('an edge is refused a per-user service', async (t) => {
  await using centre = await start(t, servicesWith(true));
  const served = await provide(t, centre.address);
  await using edge = await start(t, [{ code: 1, providers: [relayTo(centre.address, { token: 'backend' })] }]);
  for (const options of [{}, FORGED])
    await assert.rejects((await edge.client(BOB)).request(1, options), {
      code: 'FORBIDDEN',
      message: /a relay cannot subscribe/,
    });
  assert.deepEqual(served, []);
});

test('a node without "perUser" cannot pass a user to an owner that has it', clustered, async (t) => {
  await using nats = await NatsServer.start();
  await using lax = await start(t, servicesWith(false), nodeOf(nats, 'a'));
  await using owner = await start(t, servicesWith(true), nodeOf(nats, 'b'));
  const served = await provide(t, owner.address);
  const user = await settle(lax, owner);
  assert.equal(await firstValue(owner, ADA), 'ada: value per user');
  const lines = record((await lax.client(BOB)).subscribe(1, FORGED));
  await until(() => refusalsAt(owner) > 1, 'the owner has refused the request again', PATIENCE);
  assert.deepEqual([lines, served], [[], ['ada: value per user']]);
  assert.match((await lax.push(user)).error!.message, /"perUser" .* differs between the nodes/);
});

test('a node with "perUser" gives nothing to an owner that lacks it', clustered, async (t) => {
  await using nats = await NatsServer.start();
  await using strict = await start(t, servicesWith(true), nodeOf(nats, 'a'));
  await using owner = await start(t, servicesWith(false), nodeOf(nats, 'b'));
  const served = await provide(t, owner.address);
  const user = await settle(strict, owner);
  const ada = await strict.client(ADA);
  record(ada.subscribe(1));
  await until(() => refusalsAt(owner) > 1, 'the owner has refused the request again', PATIENCE);
  assert.deepEqual(served, []);
  const { error } = await strict.push(user);
  assert.deepEqual([error?.code, error?.retryable, error?.message.includes('"perUser"')], ['NOT_PROVIDED', true, true]);
  assert.equal(owner.daemon.dispatcher.registry.streamCount, 0);
});

for (const first of ['owner', 'other node'] as const) {
  test(
    `a rolling reload that begins at the ${first} ends forged requests, and then serves each user`,
    clustered,
    async (t) => {
      await using nats = await NatsServer.start();
      await using other = await start(t, servicesWith(false), nodeOf(nats, 'a'));
      await using owner = await start(t, servicesWith(false), nodeOf(nats, 'b'));
      await provide(t, owner.address);
      const user = await settle(other, owner);
      const forged = record((await other.client(BOB)).subscribe(1, FORGED));
      await until(() => forged.length > 1, 'Bob has a value', PATIENCE);
      const [early, late] = first === 'owner' ? [owner, other] : [other, owner];
      await early.reload(true);
      await until(() => forged.length > 2, "Bob's subscription has ended", PATIENCE);
      assert.deepEqual(forged, ['live', 'ada: value', 'end PARAMS_INVALID']);
      const waiting = record((await early.client(ADA)).subscribe(1));
      await late.reload(true);
      await until(() => waiting.length > 1, 'Ada has a value', PATIENCE);
      assert.deepEqual(waiting, ['live', 'ada: value per user']);
      for (const [token, name] of USERS) assert.equal(await firstValue(other, token), `${name}: value per user`);
      assert.equal((await other.push(user)).accepted, 1);
    },
  );
}

test('a provider that is connected everywhere receives the declaration from each node', clustered, async (t) => {
  await using nats = await NatsServer.start();
  const services = [{ code: 1, keep: 'last', upstream: 'each', perUser: true }];
  await using a = await start(t, services, nodeOf(nats, 'a'));
  await using b = await start(t, services, nodeOf(nats, 'b'));
  await provide(t, [a.address, b.address]);
  for (const node of [a, b]) assert.equal(await firstValue(node, ADA), 'ada: value per user');
});
