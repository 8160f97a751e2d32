import assert from 'node:assert/strict';
import { createHash, generateKeyPairSync, type KeyObject, sign } from 'node:crypto';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import type { TrunklineError } from '@trunkline/proto';
import { connect as connectPublisher } from '@trunkline/publisher';
import { connect } from '@trunkline/subscriber';
import { temporaryFolder } from '../../support/cli-daemon.js';
import { InProcessDaemon, quiet } from '../../support/in-process-daemon.js';
import { until } from '../../support/wait.js';

const services = [
  { code: 1001, keep: 'last' },
  { code: 1002, keep: 'last' },
  { code: 4001, kind: 'queue', storage: 'memory' },
  { code: 4002, kind: 'queue', storage: 'memory' },
];
const hash = (token: string) => createHash('sha256').update(token).digest('hex');
const token = (name: string, role = name) => ({ name, role, sha256: hash(name) });
const roles = {
  viewer: { subscribe: [1001], consume: [4001] },
  feed: { provide: ['1001-1001'], publish: [4001] },
  owner: { subscribe: 'all', provide: 'all', publish: 'all', consume: 'all', admin: ['view', 'reload'] },
};
const access = { roles, tokens: [token('viewer'), token('feed'), token('owner')] };

const code = (wanted: string) => (error: TrunklineError) => error.code === wanted;

async function enter(t: TestContext, local: InProcessDaemon, shown?: string) {
  const client = await connect(local.address, { ...quiet, ...(shown === undefined ? {} : { token: shown }) });
  t.after(() => client.close());
  return client;
}

async function provide(
  t: TestContext,
  local: InProcessDaemon,
  shown: string,
  codes: readonly number[],
  body: object = {},
) {
  const publisher = await connectPublisher(local.address, { ...quiet, token: shown });
  t.after(() => publisher.close());
  for (const each of codes)
    publisher.provide(each, ({ params }) => (params === 'stay' ? undefined : { code: each, ...body }));
  return publisher;
}

test('enforces role permissions, and does not reveal whether a forbidden service code exists', async (t) => {
  const local = await InProcessDaemon.start(t, services, { access });
  await assert.rejects(connect(local.address, { ...quiet, token: 'other' }), code('UNAUTHENTICATED'));
  await assert.rejects(connect(local.address, quiet), code('UNAUTHENTICATED'));
  const owner = await provide(t, local, 'owner', [1001, 1002]);
  const viewer = await enter(t, local, 'viewer');
  assert.deepEqual((await viewer.request(1001)).json(), { code: 1001 });
  const errors = [1002, 9999, 4002].map((each) => viewer.request(each).catch((error: TrunklineError) => error));
  const texts = (await Promise.all(errors)).map(
    (error) => `${(error as TrunklineError).code} ${(error as Error).message}`,
  );
  assert.deepEqual(
    texts,
    [1002, 9999, 4002].map((each) => `FORBIDDEN the role "viewer" may not use ${each}`),
  );
  await assert.rejects(owner.publish(9999, 'x'), code('UNKNOWN_SERVICE'));
  const feed = await provide(t, local, 'feed', []);
  await feed.publish(4001, 'allowed');
  await assert.rejects(feed.publish(4002, 'x'), code('FORBIDDEN'));
  await assert.rejects(feed.publish(9999, 'x'), code('FORBIDDEN'));
  const got: string[] = [];
  await viewer.consume(4001, { group: 'g' }, (message) => void got.push(message.text())).accepted();
  await until(() => got.length === 1, 'a message arrives');
  await assert.rejects(viewer.consume(4002, { group: 'g' }, () => undefined).accepted(), code('FORBIDDEN'));
  const { audit } = local.dispatcher.core;
  assert.equal(audit.results.get('UNAUTHENTICATED'), 2);
  assert.ok(
    audit
      .newest()
      .some(({ action, target, name, role }) => `${action} ${target} ${name} ${role}` === 'consume 4002 viewer viewer'),
  );
  assert.doesNotMatch(JSON.stringify(audit.newest()), new RegExp(hash('viewer')));
});

test("ignores a provider's offers outside its role, and notifies the provider", async (t) => {
  const local = await InProcessDaemon.start(t, services, { access });
  const publisher = await connectPublisher(local.address, { ...quiet, token: 'feed' });
  t.after(() => publisher.close());
  const reported: string[] = [];
  publisher.on('waiting', ({ code: reason, message }) => reported.push(`${reason} ${message}`));
  publisher.provide(1001, () => 'mine');
  publisher.provide(1002, () => 'not mine');
  const owner = await enter(t, local, 'owner');
  assert.equal((await owner.request(1001)).text(), 'mine');
  await until(() => reported.length > 0, 'the provider is notified');
  assert.deepEqual(reported, ['FORBIDDEN offered but not routed: the role "feed" may not use 1002']);
  assert.equal(local.dispatcher.registry.offers.of(1002).length, 0);
});

test("applies a role's filter to every subscription while sharing the upstream subscription", async (t) => {
  const limited = {
    roles: { ...roles, viewer: { subscribe: [1001], filter: 'key == "eu" // ours' } },
    tokens: access.tokens,
  };
  const local = await InProcessDaemon.start(t, services, { access: limited });
  const publisher = await connectPublisher(local.address, { ...quiet, token: 'owner' });
  t.after(() => publisher.close());
  let asked = 0;
  publisher.provide(1001, (stream) => {
    asked++;
    const timer = setInterval(() => {
      for (const key of ['eu', 'us']) void stream.respond(key, { key, tag: 'a' });
    }, 5);
    stream.signal.addEventListener('abort', () => clearInterval(timer));
  });
  const viewer = await enter(t, local, 'viewer');
  const owner = await enter(t, local, 'owner');
  const seen = { viewer: new Set<string>(), filtered: new Set<string>(), owner: new Set<string>() };
  const gather = (set: Set<string>) => (message: { text(): string }) => void set.add(message.text());
  viewer.subscribe(1001, {}, gather(seen.viewer));
  viewer.subscribe(1001, { filter: 'tag == "a" // all' }, gather(seen.filtered));
  owner.subscribe(1001, {}, gather(seen.owner));
  await until(
    () => seen.owner.size === 2 && seen.viewer.size === 1 && seen.filtered.size === 1,
    'every subscriber receives its messages',
  );
  assert.deepEqual([...seen.viewer, ...seen.filtered], ['eu', 'eu']);
  assert.equal(asked, 1);
  for (const filter of ['true) || (true', 'true // )', 'tag == "a") || (key == "us"']) {
    const subscription = viewer.subscribe(1001, { filter }, gather(seen.filtered));
    if (filter.includes('||')) await assert.rejects(subscription.accepted(), code('FILTER_INVALID'));
    else await subscription.accepted();
  }
  assert.deepEqual([...seen.filtered], ['eu']);
});

test('accepts a valid JWT with the role in its claim, and rejects invalid JWTs', async (t) => {
  const { publicKey, privateKey } = generateKeyPairSync('ed25519');
  const other = generateKeyPairSync('ed25519');
  const keysFile = join(temporaryFolder(t), 'keys.pem');
  writeFileSync(keysFile, `\uFEFF${publicKey.export({ type: 'spki', format: 'pem' })}`.replaceAll('\n', '\r\n'));
  const jwt = { algorithms: ['EdDSA'], keysFile, issuer: 'here', audience: 'trunkline', roles: ['viewer'] };
  const local = await InProcessDaemon.start(t, services, { access: { ...access, jwt } });
  const soon = (ms: number) => (Date.now() + ms) / 1000;
  const good = { sub: 'ada', role: 'viewer', iss: 'here', aud: 'trunkline', exp: soon(3600_000) };
  const signed = (claims: object, key: KeyObject = privateKey, header: object = { alg: 'EdDSA' }) => {
    const parts = [header, { ...good, ...claims }].map((part) =>
      Buffer.from(JSON.stringify(part)).toString('base64url'),
    );
    return `${parts.join('.')}.${sign(null, Buffer.from(parts.join('.')), key).toString('base64url')}`;
  };
  const wrong = [
    signed({}, other.privateKey),
    signed({ iss: 'elsewhere' }),
    signed({ aud: 'other' }),
    signed({ role: 'nobody' }),
    signed({ role: undefined }),
    signed({ exp: soon(-60_000) }),
    signed({ nbf: soon(60_000) }),
    signed({}, privateKey, { alg: 'none' }),
    `${signed({}).split('.').slice(0, 2).join('.')}.`,
  ];
  for (const each of wrong) {
    await assert.rejects(connect(local.address, { ...quiet, token: each }), code('UNAUTHENTICATED'), each);
  }
  await provide(t, local, 'owner', [1001]);
  const viewer = await enter(t, local, signed({ exp: soon(3600_000) }));
  assert.equal((await viewer.request(1001)).text(), '{"code":1001}');
  const [session] = [...local.dispatcher.peers.values()].filter(({ principal }) => principal.name === 'ada');
  assert.equal(session?.principal.role.name, 'viewer');
});

test('a reload ends only the subscriptions and sessions that lost access', async (t) => {
  const file = join(temporaryFolder(t), 'new', 'audit.jsonl');
  const local = await InProcessDaemon.start(t, services, { access: { ...access, audit: { file } } });
  const listen = [local.address];
  await provide(t, local, 'owner', [1001, 1002], { kept: true });
  const first = await enter(t, local, 'viewer');
  const second = await enter(t, local, 'owner');
  const subscriptions = [first, second].map((client) => client.subscribe(1001, { params: 'stay' }, () => undefined));
  await Promise.all(subscriptions.map((each) => each.accepted()));
  const ended = new Promise((resolve) => subscriptions[0]!.on('end', ({ code: reason }) => resolve(reason)));
  const changed = { ...roles, viewer: { subscribe: [1002] } };
  local.write({ listen, services, access: { ...access, roles: changed, audit: { file } } });
  const { diff } = await local.daemon.reloadOrThrow();
  assert.deepEqual(diff.live, ['access']);
  assert.equal(await ended, 'FORBIDDEN');
  assert.equal(subscriptions[1]!.state, 'live');
  assert.equal((await first.request(1002)).text(), '{"code":1002,"kept":true}');
  // Removing a token closes the sessions that use it.
  const gone = new Promise((resolve) =>
    first.on('state', (state, reason) => state === 'closed' && resolve(reason?.code)),
  );
  local.write({ listen, services, access: { roles: changed, tokens: [token('owner')], audit: { file } } });
  await local.daemon.reloadOrThrow();
  assert.equal(await gone, 'UNAUTHENTICATED');
  await until(
    () => readFileSync(file, 'utf8').includes('"action":"subscribe","target":"1001","result":"FORBIDDEN"'),
    'the audit entry is written',
  );
});
