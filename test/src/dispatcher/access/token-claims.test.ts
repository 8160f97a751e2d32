import assert from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import { connect as connectProvider } from '@trunkline/publisher';
import { connect } from '@trunkline/subscriber';
import { quiet } from '../../support/in-process-daemon.js';
import { configure, MemoryDispatcher } from '../../support/memory-dispatcher.js';
import { until } from '../../support/wait.js';
import { namedToken, SecuredDaemon, SigningKey, trusting } from './secured-daemon.js';

const [LIVE, QUEUE] = [1, 2];
const services = [
  { code: LIVE, keep: 'lastPerKey' },
  { code: QUEUE, kind: 'queue', storage: 'memory' },
];
const key = new SigningKey();

async function start(t: TestContext, roles: object, jwt: object = {}) {
  const access = {
    roles: { ...roles, feed: { provide: 'all', publish: 'all' } },
    tokens: [namedToken('feed')],
    jwt: { ...trusting(t, key), roles: Object.keys(roles), ...jwt },
  };
  const daemon = await SecuredDaemon.start(t, services, { access });
  const provider = await connectProvider(daemon.local.address, { ...quiet, token: 'feed' });
  t.after(() => provider.close());
  provider.provide(LIVE, (subscription) => {
    for (const name of ['other', 'group-7', 'group-1399']) subscription.respond(name, { key: name });
  });
  const status = async (claims: object) => (await daemon.get(key.sign(claims), `/services/${LIVE}/value`)).status;
  return { daemon, access, provider, status };
}

test('scopes, group paths and group IDs are role names', async (t) => {
  const names = ['read:prices', '/traders', '5f0c2a1e-77b3', 'Domain Users', 'CN=a,DC=b', '<b>"é"\\', '__proto__'];
  const { status } = await start(t, Object.fromEntries(names.map((name) => [name, { subscribe: [LIVE] }])));
  for (const name of names) assert.equal(await status({ role: ['unknown', name] }), 200, name);
  assert.equal(await status({ role: 'constructor' }), 401);
});

test('a role name cannot contain control characters, and errors locate a role with an unusual name', () => {
  for (const name of ['', 'a\nb', '\u001b[2J', 'a\u202eb', 'a'.repeat(257)]) {
    assert.throws(() => configure([], { access: { roles: { [name]: {} } } }), /without control characters/);
  }
  assert.throws(() => configure([], { access: { roles: { '/a~b': { admin: 1 } } } }), /roles\["\/a~b"\]\.admin/);
});

test('the default role applies only to a token that names no defined role', async (t) => {
  const roles = { guest: { subscribe: [LIVE], filter: 'key == claims.sub' }, blocked: {} };
  const { daemon, access, status } = await start(t, roles, { defaultRole: 'guest' });
  const results: number[] = [];
  for (const role of [undefined, null, [], 'unknown', 'blocked']) results.push(await status({ sub: 'other', role }));
  assert.deepEqual(results, [200, 200, 200, 200, 403]);
  const client = await connect(daemon.local.address, { ...quiet, token: key.sign({ sub: 'ada' }) });
  t.after(() => client.close());
  client.on('error', () => {});
  const isConnected = () =>
    [...daemon.local.dispatcher.peers.values()].some(({ principal }) => principal.name === 'ada');
  await daemon.reload({ access });
  assert.ok(isConnected());
  await daemon.reload({ access: { ...access, jwt: { ...access.jwt, defaultRole: undefined } } });
  await until(() => !isConnected(), 'the session ends');
  await assert.rejects(
    daemon.reload({ access: { ...access, jwt: { ...access.jwt, defaultRole: 'gues' } } }),
    /unknown role/,
  );
});

test('a token with as many groups as fit works with a client filter, a restriction and a queue', async (t) => {
  const member = {
    subscribe: 'all',
    consume: 'all',
    groups: 'all',
    filter: 'key in claims.groups',
    restrict: { [LIVE]: 'params.as in claims.groups' },
  };
  const { daemon, provider } = await start(t, { member });
  const groups = Array.from({ length: 1200 }, (_, index) => `group-${index === 1199 ? 1399 : index}`);
  const token = key.sign({ sub: 'ada', role: 'member', groups });
  assert.ok(token.length > 19_000);
  const filter = `key != "group-7" && tag != "${'x'.repeat(4000)}"`;
  const value = (text: string) =>
    daemon.get(token, `/services/${LIVE}/value?params.as=group-5&filter=${encodeURIComponent(text)}`);
  assert.match((await value(filter)).text, /group-1399/);
  assert.match((await value(`${filter} && ${filter}`)).text, /FILTER_INVALID/);
  for (const name of ['other', 'group-7', 'group-1399']) await provider.publish(QUEUE, name, { key: name });
  for (const address of [daemon.local.address, daemon.url.replace('http', 'ws')]) {
    const client = await connect(address, { ...quiet, token });
    t.after(() => client.close());
    const keys: string[] = [];
    const note = (message: { key: string }) => void keys.push(message.key);
    client.subscribe(LIVE, { params: { as: 'group-5' }, filter }, note);
    client.consume(QUEUE, { group: null, start: 'earliest', filter }, note);
    // An acknowledged message would be deleted before the second client's group exists.
    client.consume(QUEUE, { group: address, filter, ack: 'manual' }, note);
    await until(() => keys.length === 3, 'the messages arrive');
    assert.deepEqual(keys, Array(3).fill('group-1399'));
  }
});

test('a role filter and a client filter may each have the maximum length, but neither may exceed it', async () => {
  const long = `tag != "${'x'.repeat(4080)}"`;
  const roles = { filtered: { consume: 'all', groups: 'all', filter: long }, plain: { consume: 'all', groups: 'all' } };
  const made = await MemoryDispatcher.start(services, {
    access: { roles, tokens: [namedToken('filtered'), namedToken('plain')] },
  });
  for (const token of ['filtered', 'plain']) {
    const peer = await made.peer({}, token);
    const tooLong = `${long} && ${long}`;
    const requests = [
      { filter: long },
      { filter: long, group: token },
      { filter: tooLong },
      { selector: tooLong, group: token },
    ];
    for (const [index, options] of requests.entries()) peer.request(QUEUE, index + 1, { ...options, window: 1 });
    await made.advance(100);
    assert.equal(peer.take('ACCEPTED').length, 2);
    assert.deepEqual(
      peer.take('REFUSED').map(({ fields }) => fields.code),
      ['FILTER_INVALID', 'FILTER_INVALID'],
    );
  }
});

test('members of a group share messages if their claims are equal as sets, and otherwise form separate groups', async (t) => {
  const { daemon, provider } = await start(t, {
    trader: { subscribe: 'all', groups: ['workers'], filter: 'key in claims.desks' },
  });
  await provider.close();
  const feed = await connectProvider(daemon.local.address, { ...quiet, token: 'feed' });
  t.after(() => feed.close());
  let send = () => {};
  feed.provide(LIVE, (subscription) => {
    send = () => void subscription.respond(1, { key: 'fx' });
  });
  const counts = [0, 0, 0];
  for (const [index, desks] of [['fx', 'oil'], ['oil', 'fx', 'oil'], ['fx']].entries()) {
    const client = await connect(daemon.local.address, { ...quiet, token: key.sign({ role: 'trader', desks }) });
    t.after(() => client.close());
    await client.subscribe(LIVE, { return: 'group', group: 'workers' }, () => void counts[index]!++).accepted();
  }
  assert.equal(daemon.local.dispatcher.registry.allStreams().next().value!.laneCount, 2);
  for (let index = 0; index < 10; index++) send();
  await until(() => counts[0]! + counts[1]! === 10 && counts[2] === 10, 'each group has every message');
});
