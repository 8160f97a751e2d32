import assert from 'node:assert/strict';
import type { TestContext } from 'node:test';
import { connect } from '@trunkline/publisher';
import { temporaryFolder } from '../../../support/cli-daemon.js';
import { FaultyProxy } from '../../../support/faulty-proxy.js';
import { quiet } from '../../../support/in-process-daemon.js';
import { startNginx } from '../../../support/nginx.js';
import { freePort } from '../../../support/process-system.js';
import { pushed } from '../../../support/pushed.js';
import { Dice } from '../../../support/simulated-runtime.js';
import { namedToken, SecuredDaemon, SigningKey, trusting } from '../../access/secured-daemon.js';

const CONCURRENCY = 8;
const HOUR = 3_600_000;
const USERS = ['ada', 'bob', 'eve', 'anonymous'] as const;
type User = (typeof USERS)[number];

/** Every user has one service of each kind, which no other user may use. */
const KINDS = { call: 10, cached: 20, value: 30, stream: 40, push: 50, queue: 60 } as const;
type Kind = keyof typeof KINDS;
const kinds = Object.keys(KINDS) as Kind[];
const codeOf = (kind: Kind, owner: User) => KINDS[kind] + USERS.indexOf(owner);

const definitions: Record<Kind, object> = {
  call: {},
  cached: { cache: '1h', deadline: '1h' },
  value: { keep: 'last' },
  stream: {},
  push: { ...pushed, keep: 'last', linger: '1h' },
  queue: { kind: 'queue' },
};

const roleOf = (user: User) => ({
  subscribe: (['call', 'cached', 'value', 'stream'] as const).map((kind) => codeOf(kind, user)),
  provide: [codeOf('push', user)],
  publish: [codeOf('queue', user)],
});

function requestOf(kind: Kind, code: number, id: string): [path: string, body?: string] {
  if (kind === 'value' || kind === 'stream') return [`/services/${code}/${kind}?params.id=${id}`];
  const path = kind === 'queue' ? `/queues/${code}` : `/services/${code}/${kind === 'push' ? 'publish' : 'request'}`;
  return [path, JSON.stringify({ id })];
}

async function startSite(t: TestContext, settings: object) {
  const services = kinds.flatMap((kind) => USERS.map((user) => ({ code: codeOf(kind, user), ...definitions[kind] })));
  const daemon = await SecuredDaemon.start(t, services, settings);
  const provider = await connect(daemon.local.address, { ...quiet, token: 'feed' });
  t.after(() => provider.close());
  provider.provide({ from: KINDS.call, to: KINDS.push - 1 }, (call) => {
    const isValue = call.code >= KINDS.value && call.code < KINDS.stream;
    call.respond(`answer ${call.code} ${(call.params as { id: string }).id}`, { final: !isValue });
  });
  // Counts the connections of nginx.
  const upstream = await FaultyProxy.start(daemon.url);
  t.after(() => upstream[Symbol.asyncDispose]());
  const port = await freePort();
  const server = `
    upstream trunkline { server ${new URL(upstream.address).host}; keepalive ${CONCURRENCY}; }
    server {
      listen 8080;
      location / {
        proxy_pass http://trunkline;
        proxy_http_version 1.1;
        proxy_set_header Connection "";
        proxy_set_header Host $http_host;
      }
    }`;
  await startNginx(t, temporaryFolder(t), port, server);
  return { daemon, upstream, url: `http://127.0.0.1:${port}` };
}

/**
 * Sends the interleaved requests of four clients over the shared upstream connections of nginx. The token of one client
 * expires after a third of them, and that of another is revoked after two thirds, while the requests continue.
 */
export async function assertUsersStayApart(t: TestContext, count: number): Promise<void> {
  const key = new SigningKey();
  const roles = { feed: { provide: 'all' }, ...Object.fromEntries(USERS.map((user) => [user, roleOf(user)])) };
  const access = { roles, anonymous: 'anonymous', jwt: { ...trusting(t, key), roles: Object.keys(roles) } };
  const settings = (...names: string[]) => ({
    access: { ...access, tokens: names.map((name) => namedToken(name)) },
    limits: { sessionsPerSecond: count, requestsPerSecond: count },
  });
  const { daemon, upstream, url } = await startSite(t, settings('feed', 'bob'));
  const { now } = Date;
  const signed = (sub: User, ms: number) => key.sign({ sub, role: sub, exp: (now() + ms) / 1000 });
  const tokens = { ada: signed('ada', 24 * HOUR), bob: 'bob', eve: signed('eve', HOUR), anonymous: '' };
  const lost = new Map<User, 'soon' | 'now'>();
  const sequences = new Map<number, number[]>();
  const outcomes = new Set<string>();
  const dice = new Dice(7);

  const ask = async (index: number) => {
    const [user, kind] = [dice.pick(USERS), dice.pick(kinds)];
    const owner = dice.chance(0.5) ? user : dice.pick(USERS);
    const [code, id] = [codeOf(kind, owner), `${kind === 'cached' || kind === 'value' ? index % 3 : index}`];
    const [path, body] = requestOf(kind, code, id);
    const login = tokens[user] === '' ? {} : { authorization: `Bearer ${tokens[user]}` };
    const headers = { 'content-type': 'application/json', ...login };
    const expected = lost.get(user) === 'now' ? 401 : owner !== user ? 403 : kind === 'queue' ? 201 : 200;
    const response = await fetch(url + path, { headers, ...(body && { method: 'POST', body }) });
    const text = await response.text();
    outcomes.add(`${user} ${response.status}`);
    // A request that overlaps with the loss of its token may have either outcome.
    if (expected !== 401 && lost.has(user) && text.includes('UNAUTHENTICATED')) return;
    assert.equal(response.status, expected, `${user} ${path}: ${text}`);
    if (expected === 403) assert.match(text, new RegExp(`\\b${user}\\b.* ${code}\\b`));
    if (!response.ok) return;
    if (code < KINDS.push) assert.deepEqual(text.match(/answer \d+ \d+/g), [`answer ${code} ${id}`]);
    else sequences.set(code, [...(sequences.get(code) ?? []), JSON.parse(text).sequence]);
  };

  let next = 0;
  const work = async () => {
    for (let index = next++; index < count; index = next++) {
      if (index === Math.floor(count / 3)) {
        t.mock.method(Date, 'now', () => now() + 2 * HOUR);
        lost.set('eve', 'now');
      } else if (index === Math.floor((2 * count) / 3)) {
        lost.set('bob', 'soon');
        await daemon.reload(settings('feed'));
        lost.set('bob', 'now');
      }
      await ask(index);
    }
  };
  await Promise.all(Array.from({ length: CONCURRENCY }, work));

  const usual = USERS.flatMap((user) => [200, 201, 403].map((status) => `${user} ${status}`));
  assert.deepEqual(outcomes, new Set([...usual, 'eve 401', 'bob 401']));
  // A refused post that was stored would leave a hole in the numbers of the owner.
  for (const user of ['ada', 'anonymous'] as const) {
    for (const kind of ['push', 'queue'] as const) {
      const numbers = sequences.get(codeOf(kind, user))!.sort((a, b) => a - b);
      assert.deepEqual(
        numbers,
        Array.from(numbers, (_, index) => numbers[0]! + index),
      );
    }
  }
  t.diagnostic(`${count} requests on ${upstream.connections} upstream connections`);
  assert.ok(upstream.connections < count / 3);
}
