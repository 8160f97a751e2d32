import assert from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import { connect } from '@trunkline/subscriber';
import { EventReader, SSE } from '../../support/event-reader.js';
import { quiet } from '../../support/in-process-daemon.js';
import { pushed } from '../../support/pushed.js';
import { NEXT_MONTH } from '../../support/shared-secret.js';
import { until } from '../../support/wait.js';
import { namedToken, SecuredDaemon, SigningKey, trusting } from './secured-daemon.js';

const key = new SigningKey();

async function start(t: TestContext, role: object, jwt: object = {}) {
  const roles = {
    operator: { admin: ['kick'] },
    user: { subscribe: [1], provide: [1], amqp: 'all', admin: ['view'], ...role },
  };
  const access = { roles, tokens: [namedToken('operator')], jwt: { ...trusting(t, key), defaultRole: 'user', ...jwt } };
  const daemon = await SecuredDaemon.start(t, [{ code: 1, ...pushed }], { access });
  const open = async (token: string) => {
    const client = await connect(daemon.local.address, { ...quiet, token });
    t.after(() => client.close());
    return client;
  };
  const post = (token: string, query: string, body: string) =>
    fetch(`${daemon.url}/services/1/publish?${query}`, {
      method: 'POST',
      body,
      headers: { authorization: `Bearer ${token}`, 'content-type': 'application/json' },
    });
  const warnings = () => daemon.local.logged.filter(({ claim, filter }) => claim ?? filter);
  return { daemon, open, post, warnings };
}

for (const [expression, status, claim, remedy] of [
  ['params.id in claims.teams', 403, 'teams[]', /string\(each\)/],
  ['params.id == claims.sub', 403, 'sub', /is missing/],
  ['params.id != claims.id', 200, 'id', /string\(claims/],
] as const) {
  for (const way of ['subscription', 'post']) {
    test(`a ${way} under "${expression}" causes one warning without the claim's value`, async (t) => {
      const { daemon, post, warnings } = await start(t, { restrict: { 1: expression } });
      const token = key.sign({ id: 987654321, teams: [987654321] });
      const [query, headers] = ['params.id=987654321', { authorization: `Bearer ${token}` }];
      for (let round = 0; round < 2; round++) {
        const response = await (way === 'post'
          ? post(token, query, '1')
          : fetch(`${daemon.url}/services/1/stream?${query}`, { headers }));
        await response.body?.cancel();
        assert.equal(response.status, status);
      }
      assert.deepEqual(
        warnings().map((line) => [line.role, line.claim]),
        [['user', claim]],
      );
      assert.match(String(warnings()[0]!.msg), remedy);
      assert.doesNotMatch(JSON.stringify(warnings()), /987654321/);
    });
  }
}

for (const filter of ['body.id == claims.id', 'body.id in claims.teams']) {
  test(`a message whose field has another type than in "${filter}" causes a warning`, async (t) => {
    const { open, post, warnings } = await start(t, { filter });
    const token = key.sign({ id: 42, teams: [42] });
    await (await open(token)).subscribe(1).accepted();
    await post(token, '', '{"id":"42"}');
    assert.deepEqual(
      warnings().map((line) => line.filter),
      [filter],
    );
    assert.match(String(warnings()[0]!.msg), /string\(claims/);
  });
}

test('the configured claim names the user exactly, and leaves claims.sub as it is', async (t) => {
  const { daemon, open, warnings } = await start(
    t,
    { restrict: { 1: 'params.user == claims.sub' } },
    { user: 'app.id' },
  );
  const exact = ['0', '42', '9007199254740993', '18446744073709551615', '-9223372036854775807'];
  for (const id of [...exact, '"ada"', '1.5', '1e30', 'null', '[1]']) {
    const client = await open(key.signJson(`{"exp":${NEXT_MONTH},"sub":"other","app":{"id":${id}}}`));
    await client.subscribe(1, { params: { user: 'other' } }).accepted();
  }
  const names = [...daemon.local.dispatcher.peers.values()].map(({ principal }) => principal.name);
  assert.deepEqual(names, [...exact, 'ada', '', '', '', '']);
  assert.deepEqual(
    warnings().map(({ claim }) => claim),
    ['app.id'],
  );
});

test('kickUser closes every connection of one user, and no other', async (t) => {
  const { daemon, open } = await start(t, {}, { user: 'id' });
  const token = key.sign({ id: 42 });
  const clients = [await open(token), await open(key.sign({ id: 420 })), await open(key.sign({}))];
  const headers = { ...SSE, authorization: `Bearer ${token}` };
  const stream = await EventReader.open(t, `${daemon.url}/services/1/stream`, headers);
  const view = await fetch(`${daemon.url}/api/status?every=1s`, { headers });
  const { connection } = await daemon.amqp('any', token);
  const closed = new Promise((resolve) => connection.once('close', resolve));
  const kick = (user: string, by = 'operator') => daemon.act(by, { do: 'kickUser', user });
  assert.deepEqual([(await kick('42', token)).status, (await kick('')).status], [403, 400]);
  assert.deepEqual(JSON.parse((await kick('42')).text), { kicked: 4 });
  await Promise.all([
    closed,
    view.text(),
    stream.closed(),
    until(() => clients[0]!.state === 'closed', 'the client has closed'),
  ]);
  assert.equal(stream.named('end')[0]!.code, 'KICKED');
  assert.deepEqual(
    clients.map((client) => client.connection.closedBy?.code),
    ['KICKED', undefined, undefined],
  );
  assert.deepEqual(JSON.parse((await kick('42')).text), { kicked: 0 });
  assert.ok(daemon.audited.includes('operator | kickUser | user "42" | ok'));
});
