import assert from 'node:assert/strict';
import { once } from 'node:events';
import { type TestContext, test } from 'node:test';
import type { Overview } from '@trunkline/dispatcher/internal';
import { connect } from '@trunkline/subscriber';
import { namedToken, SecuredDaemon, SigningKey, trusting } from '../dispatcher/access/secured-daemon.js';
import { ask } from '../dispatcher/admin/operator.js';
import { documentOf, startPages } from '../dispatcher/peers/pages.js';
import { quiet } from '../support/in-process-daemon.js';
import { MemoryHttpDispatcher } from '../support/memory-http-dispatcher.js';
import { until } from '../support/wait.js';

const CODE = 100;
const key = new SigningKey();
const signed = (claims: object = {}) => key.sign({ sub: 'ada', role: 'all', aud: 'trunkline', ...claims });

/** Returns the samples of a metric that are not 0, without its name. */
function samples(text: string, metric: string): string[] {
  const name = `trunkline_${metric}`;
  const lines = text.split('\n').filter((line) => line.startsWith(name) && !line.endsWith(' 0'));
  return lines.map((line) => line.slice(name.length).trim());
}

async function securedSite(t: TestContext) {
  const roles = { all: { subscribe: 'all', admin: ['view', 'metrics'], amqp: 'all' } };
  const access = { roles, tokens: [namedToken('operator', 'all')] };
  const jwt = { ...trusting(t, key), audience: 'trunkline', roles: ['all'] };
  const daemon = await SecuredDaemon.start(t, [{ code: CODE }], { access: { ...access, jwt } });
  return {
    daemon,
    withdrawKey: () => daemon.reload({ access }),
    metric: async (name: string) => samples((await daemon.get('operator', '/metrics')).text, name),
    async failures() {
      const { items } = JSON.parse((await daemon.get('operator', '/api/overview')).text) as Overview;
      return items.filter(({ kind }) => kind === 'failure');
    },
  };
}

/** Opens an event stream, a live view and an AMQP connection, none of which reconnects. */
async function openConnections(daemon: SecuredDaemon): Promise<{ closed: Promise<unknown> }> {
  const headers = { authorization: `Bearer ${signed()}` };
  const stream = await fetch(`${daemon.url}/services/${CODE}/stream`, { headers });
  const view = await fetch(`${daemon.url}/api/status?every=1s`, { headers });
  const { connection } = await daemon.amqp('ada', signed());
  return { closed: Promise.allSettled([stream.text(), view.text(), once(connection, 'close')]) };
}

test('a session that ends with its token is audited, but is no failure on any interface', async (t) => {
  const { daemon, metric, failures } = await securedSite(t);
  const { closed } = await openConnections(daemon);
  for (const address of [daemon.local.address, daemon.url.replace('http', 'ws')]) {
    const client = await connect(address, { ...quiet, token: () => signed() });
    t.after(() => client.close());
  }
  const { authenticator, core } = daemon.local.dispatcher;
  for (const login of authenticator.principals.values()) login.update({ ...login.current, expires: Date.now() });
  await closed;
  await until(() => core.audit.results.get('UNAUTHENTICATED') === 5, 'all tokens have expired');
  assert.ok(daemon.audited.includes('ada | revoke | the token has expired | UNAUTHENTICATED'));
  assert.deepEqual([await metric('failures_total'), await failures()], [[], []]);
});

test('a revocation and a login with an expired token are failures', async (t) => {
  const { daemon, metric, failures, withdrawKey } = await securedSite(t);
  const { closed } = await openConnections(daemon);
  await daemon.get(signed({ exp: 1 }), '/api/me');
  await withdrawKey();
  await closed;
  assert.deepEqual(await metric('failures_total'), ['{cause="authentication",level="warning"} 4']);
  assert.match((await failures())[0]!.text, /latest: access was revoked: /);
});

test('the problem list says why logins fail, without a part of the token', async (t) => {
  const { daemon, failures } = await securedSite(t);
  const token = signed({ aud: 'api' });
  for (let count = 0; count < 10; count++) await daemon.get(token, '/api/me');
  const { severity, text } = (await failures())[0]!;
  assert.equal(severity, 'warning');
  assert.match(
    text,
    /^10 failed logins \(latest: the token's "aud" is "api", but "access.jwt.audience" is "trunkline"/,
  );
  for (const part of token.split('.')) assert.ok(!text.includes(part));
});

test('each login is counted once, by its credentials and result', async (t) => {
  const { daemon, metric } = await securedSite(t);
  for (const token of [signed(), signed({ aud: 'api' })]) {
    await daemon.get(token, `/services/${CODE}/value?timeout=10ms`);
    await daemon.amqp('ada', token).catch(() => {});
  }
  await daemon.amqp('operator');
  await assert.rejects(daemon.amqp('another name', 'operator'));
  assert.deepEqual(await metric('logins_total'), [
    '{credentials="jwt",result="accepted"} 2',
    '{credentials="jwt",result="refused"} 2',
    // The scrape is one of these.
    '{credentials="other",result="accepted"} 2',
    '{credentials="other",result="refused"} 1',
  ]);
});

async function virtualSite(t: TestContext, service: object = {}) {
  const services = [{ code: CODE, probeAfter: '0s', ...service }];
  const port = await MemoryHttpDispatcher.open(t, services, { session: { patience: '1h', outbox: '16KiB' } });
  const made = port.core;
  return {
    made,
    provider: await made.provider(CODE),
    metric: async (name: string) => samples((await port.request('/metrics')).text, name),
    state: async () => (await ask<Overview>(made, { show: 'overview' })).state,
  };
}

for (const [code, level] of [
  ['REFUSED', 'info'],
  ['PARAMS_INVALID', 'info'],
  ['HANDLER_FAILED', 'warning'],
] as const) {
  test(`a provider's ${code} is counted at the level ${level}, before and after a response`, async (t) => {
    const { made, provider, metric, state } = await virtualSite(t);
    const peer = await made.peer();
    for (let id = 1; id <= 20; id++) {
      peer.request(CODE, id, { params: id });
      await made.settle();
      const request = provider.take('REQUEST')[0]!;
      if (id <= 10) provider.refuse(request, code);
      else {
        provider.respond(request, 'working');
        provider.end(request, { code });
      }
      await made.settle();
    }
    const expected = ['request', 'provider'].map((cause) => `{cause="${cause}",level="${level}"} 10`);
    assert.deepEqual([await metric('failures_total'), await state()], [expected, level]);
  });
}

test('params that the dispatcher refuses are counted as a warning', async (t) => {
  const { made, metric } = await virtualSite(t, { params: { type: 'object' } });
  (await made.peer()).request(CODE, 1, { params: 1 });
  await made.settle();
  assert.deepEqual(await metric('failures_total'), ['{cause="request",level="warning"} 1']);
});

async function subscribedSite(t: TestContext) {
  const site = await virtualSite(t);
  const { made, provider } = site;
  const peer = await made.peer({ receiveWindow: 1000 });
  peer.request(CODE, 1);
  await made.settle();
  const request = provider.take('REQUEST')[0]!;
  const respond = async (count: number) => {
    for (let sent = 0; sent < count; sent++) {
      provider.respond(request, 'x'.repeat(400));
      await made.settle();
    }
  };
  const backlog = async () => [
    await site.state(),
    await site.metric('sessions_behind'),
    await site.metric('session_backlog_age_seconds'),
  ];
  return { made, peer, respond, backlog };
}

test('the backlog of an unresponsive session is information and does not age, but a loss is critical', async (t) => {
  const { made, peer, respond, backlog } = await subscribedSite(t);
  peer.link.dropping = true;
  await respond(10);
  await made.advance(400_000);
  assert.deepEqual(await backlog(), ['info', ['1'], []]);
  await respond(100);
  assert.deepEqual(await backlog(), ['critical', ['1'], []]);
});

test('the backlog of a slow subscriber is a warning, and ages until it is gone', async (t) => {
  const { made, peer, respond, backlog } = await subscribedSite(t);
  peer.consuming = false;
  await respond(10);
  await made.advance(400_000);
  assert.deepEqual(await backlog(), ['warning', ['1'], ['400']]);
  peer.resume();
  await made.advance(1000);
  assert.deepEqual((await backlog()).slice(1), [[], []]);
});

test('a page that stops answering is no warning even before it has missed its heartbeats', async () => {
  const { system, page, respond } = await startPages({ probeAfter: '0s' }, { session: { livenessFactor: 100 } });
  const { client, link } = await page();
  client.subscribe(1, {}, () => {});
  await system.advance(1000);
  link.peer!.dropping = true;
  for (let version = 1; version <= 5; version++) {
    respond(documentOf(version, 5000));
    await system.advance(1000);
  }
  const { behind, state } = await ask<Overview>(system.server, { show: 'overview' });
  assert.deepEqual([behind, state], [1, 'info']);
});
