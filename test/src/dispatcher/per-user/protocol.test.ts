import assert from 'node:assert/strict';
import { test } from 'node:test';
import { payload, Type } from '@trunkline/proto/internal';
import { configure, MemoryDispatcher, noHandlers } from '../../support/memory-dispatcher.js';
import { MemoryRelays, relayTo } from '../../support/memory-relays.js';
import { CENTRE, EDGE } from '../../support/topologies.js';
import { until } from '../../support/wait.js';
import { access, jwtOf } from './shop.js';

test('a client cannot claim that its user is verified', async () => {
  const server = await MemoryDispatcher.start([{ code: 1, perUser: true }, { code: 2 }], { access });
  const client = await server.peer({}, 'backend');
  for (const code of [1, 2]) client.request(code, code, { params: { user: 'ada' }, userVerified: true });
  await server.settle();
  const refusals = client.take('REFUSED').map(({ fields }) => `${fields.code}: ${fields.message}`);
  assert.deepEqual(refusals, Array(2).fill('FORBIDDEN: only a cluster node may set user_verified'));
});

test("a session keeps its user if the renewed token has another name, or another kind's", async () => {
  const server = await MemoryDispatcher.start([{ code: 1, perUser: true }], { access });
  const provider = await server.providerPeer({}, 'backend');
  provider.offer(1);
  const client = await server.peer({}, jwtOf('backend'));
  const replies = () =>
    client.received.filter(({ type }) => type === 'EXPIRY').map(({ raw }) => payload.expiry.decode(raw).code);
  const settled = (count: number) =>
    until(async () => (await server.settle()) ?? replies().length === count, 'the token is verified');
  await settled(1);
  for (const [index, token] of [jwtOf('ada'), 'backend'].entries()) {
    client.session.send({ type: Type.RENEW }, payload.renew.encode({ token }));
    await settled(index + 2);
  }
  assert.deepEqual(replies(), ['', 'FORBIDDEN', 'FORBIDDEN']);
  client.request(1, 1);
  await server.settle();
  assert.equal(
    new TextDecoder().decode(provider.take('REQUEST')[0]!.fields.params as Uint8Array),
    '{"user":"backend"}',
  );
});

test('EXPIRY names the other user of a token, even if neither JWT has a name', async () => {
  const server = await MemoryDispatcher.start([{ code: 1 }], { access });
  const client = await server.peer({}, jwtOf(undefined, { id: 1 }));
  const replies = () =>
    client.received.filter(({ type }) => type === 'EXPIRY').map(({ raw }) => payload.expiry.decode(raw));
  const settled = (count: number) =>
    until(async () => (await server.settle()) ?? replies().length === count, 'the token is verified');
  await settled(1);
  for (const [index, claims] of [{ id: 1, jti: 'next' }, { id: 2 }].entries()) {
    client.session.send({ type: Type.RENEW }, payload.renew.encode({ token: jwtOf(undefined, claims) }));
    await settled(index + 2);
  }
  const [, same, other] = replies();
  assert.deepEqual([same!.code, same!.user, other!.code], ['', '', 'FORBIDDEN']);
  assert.match(`${client.session.user} ${other!.user}`, /^(claims-\w{32}) (?!\1)claims-\w{32}$/);
});

test('a definition from a program is not relayed either', async () => {
  const system = new MemoryRelays();
  await system.start(CENTRE, [{ code: 1 }]);
  const services = [{ code: 1, providers: [relayTo(CENTRE)] }];
  const edge = await system.start(EDGE, services);
  const configuration = configure(services, { listen: [EDGE] });
  edge.reload({ ...configuration, services: [{ ...configuration.services[0]!, perUser: true }] }, noHandlers);
  const provider = await system.provider(CENTRE, 1);
  const client = await system.peer(EDGE);
  const [peer] = [...edge.peers.values()].filter(({ login }) => login !== undefined);
  peer!.login!.update({ ...peer!.principal, by: 'signature', name: 'ada' });
  client.request(1, 1);
  await system.advance(1);
  assert.match(String(client.take('REFUSED')[0]!.fields.message), /a per-user service cannot be relayed/);
  assert.deepEqual(provider.take('REQUEST'), []);
});
