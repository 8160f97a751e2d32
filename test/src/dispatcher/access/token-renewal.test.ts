import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Dispatcher } from '@trunkline/dispatcher';
import { Connection, type ConnectionOptions, silentLog } from '@trunkline/proto/internal';
import { Provider } from '@trunkline/publisher/core';
import { Client } from '@trunkline/subscriber/core';
import { simCredentials } from '../../sim/access.js';
import { ADDRESS, configure, noHandlers } from '../../support/memory-dispatcher.js';
import { MemoryNetwork, MemoryRuntime } from '../../support/memory-link.js';
import { record } from '../../support/memory-system.js';

const MINUTE = 60_000;
const hang = () => new Promise<string>(() => {});

/** Starts a dispatcher on a virtual clock. Its tokens are unsigned and valid for a minute. */
async function start() {
  const runtime = new MemoryRuntime();
  const transport = new MemoryNetwork(runtime);
  const context = runtime.context();
  const date = () => Math.round(context.clock.now());
  const base = configure([{ code: 1 }], { access: { roles: { viewer: { subscribe: 'all' }, nobody: {} } } });
  const jwt = {
    algorithms: [],
    keys: '',
    issuer: undefined,
    audience: undefined,
    role: '',
    roles: base.access!.roles.map(({ name }) => name),
  };
  const configuration = { ...base, access: { ...base.access!, jwt } };
  /** The verification of these tokens waits for the promise, and fails if it rejects. */
  const slowChecks = new Map<string, Promise<void>>();
  const verify = async (token: string) => {
    await slowChecks.get(token);
    const claims = await simCredentials.verify(token, jwt);
    assert.ok(date() < claims.expires!, 'the token has expired');
    return claims;
  };
  const options = { context, transport, configuration, date, credentials: { ...simCredentials, verify } };
  const dispatcher = new Dispatcher({ ...options, handlers: noHandlers, log: silentLog });
  await dispatcher.start();
  const warnings: string[] = [];
  const log = { ...silentLog, warn: (fields: object, text: string) => warnings.push(text + JSON.stringify(fields)) };
  const dial = (token: NonNullable<ConnectionOptions['token']>) =>
    new Connection({ context: runtime.context(), transport, addresses: [ADDRESS], log, token });
  const open = async (token: Parameters<typeof dial>[0]) => {
    const client = new Client(dial(token));
    await runtime.settle();
    const events: string[] = [];
    client.on('state', (state) => events.push(state));
    client.on('error', ({ code }) => events.push(code));
    return { client, events };
  };
  const issue = (role = 'viewer', name = 'ada') => `eyJ${name}.${role}.${date() + MINUTE}`;
  return { runtime, dispatcher, warnings, date, dial, open, issue, slowChecks };
}

test('renews the token within the session, despite calls that hang, throw or return an unusable token', async () => {
  const { runtime, warnings, open, issue } = await start();
  const first = issue();
  const replies = [() => first, hang, () => first, issue, () => Promise.reject(new Error('offline')), () => 'wrong'];
  const { client, events } = await open(() => (replies.shift() ?? issue)());
  await runtime.advance(4 * MINUTE);
  assert.deepEqual([replies, events, client.state], [[], [], 'connected']);
  assert.deepEqual(warnings, ['renewing the token failed; still trying{"reason":"offline"}']);
});

test('renews in time if the token function returns a cached token until a second before it expires', async () => {
  const { runtime, date, open, issue } = await start();
  let cached = issue();
  let calls = 0;
  const { events } = await open(() => {
    calls++;
    if (Number(cached.split('.')[2]) - date() < 1000) cached = issue();
    return cached;
  });
  await runtime.advance(3 * MINUTE);
  assert.deepEqual(events, []);
  assert.ok(calls < 25, `${calls} calls`);
});

test('applies the permissions of a renewed token', async () => {
  const { runtime, open, issue } = await start();
  let role = 'viewer';
  const { client, events } = await open(() => issue(role));
  const lines = record(client.subscribe(1));
  role = 'nobody';
  await runtime.advance(MINUTE / 2 + 100);
  assert.match(lines.join(), /FORBIDDEN/);
  assert.deepEqual(events, []);
});

test('a token of another user closes the client at its renewal', async () => {
  const { runtime, dispatcher, open, issue } = await start();
  let name = 'ada';
  const { events } = await open(() => issue('viewer', name));
  name = 'bob';
  await runtime.advance(MINUTE / 2 + 100);
  assert.deepEqual([events, dispatcher.peers.size], [['closed', 'UNAUTHENTICATED'], 0]);
  assert.ok(dispatcher.core.audit.newest().some(({ action, result }) => `${action} ${result}` === 'renew FORBIDDEN'));
});

test('a session that is renewed while its old token is verified again survives the rejection of that token', async () => {
  const { runtime, dispatcher, open, issue, slowChecks } = await start();
  const first = issue();
  const replies = [first];
  const [renewed, unchanged] = [await open(() => replies.shift() ?? issue()), await open(first)];
  let reject = (_: Error) => {};
  slowChecks.set(first, new Promise((_, fail) => (reject = fail)));
  dispatcher.authenticator.signingKeysChanged();
  await runtime.advance(MINUTE / 2 + 100);
  reject(new Error('the key was withdrawn'));
  await runtime.advance(1000);
  assert.deepEqual([renewed.events, unchanged.events], [[], ['disconnected', 'closed', 'UNAUTHENTICATED']]);
});

test('a reload applies to a token that is being verified, and to later logins with that token', async () => {
  const { runtime, dispatcher, open, issue, slowChecks } = await start();
  const token = issue();
  let finish = () => {};
  slowChecks.set(token, new Promise((resolve) => (finish = resolve)));
  const early = await open(token);
  const { configuration } = dispatcher;
  const { roles } = configure([], { access: { roles: { viewer: {} } } }).access!;
  dispatcher.reload({ ...configuration, access: { ...configuration.access!, roles } }, noHandlers);
  await runtime.advance(100);
  finish();
  for (const { client } of [early, await open(token)]) {
    const lines = record(client.subscribe(1));
    await runtime.advance(100);
    assert.match(lines.join(), /FORBIDDEN/);
  }
});

test('calls a token function again if it hangs while connecting, and names it as the cause of the wait', async () => {
  const { runtime, warnings, open, issue } = await start();
  const replies = [hang, hang];
  const { client } = await open(() => (replies.shift() ?? issue)());
  await runtime.advance(11_000);
  assert.equal(client.state, 'connected');
  assert.match(warnings.join(), /waiting for the token function to return/);
});

test('tries new tokens for a while after a rejected reconnect, and then reports the error', async () => {
  const { runtime, dispatcher, open, issue } = await start();
  let isValid = true;
  const { events } = await open(() => (isValid ? issue() : 'wrong'));
  const disconnect = () => {
    isValid = false;
    for (const { session } of [...dispatcher.peers.values()]) session.close('SESSION_LOST', '', true);
  };
  disconnect();
  await runtime.advance(20_000);
  isValid = true;
  await runtime.advance(5000);
  assert.deepEqual(events.splice(0), ['disconnected', 'connected']);
  disconnect();
  await runtime.advance(40_000);
  assert.deepEqual(events, ['disconnected', 'closed', 'UNAUTHENTICATED']);
});

test('a client or provider that the dispatcher ends emits an error, and one that is closed locally does not', async () => {
  const { runtime, dispatcher, dial, open, issue } = await start();
  const [kicked, expired, closed] = [await open(issue), await open(issue()), await open(issue)];
  const provider = new Provider();
  const errors: string[] = [];
  provider.on('error', ({ code }) => errors.push(code));
  provider.attach(dial('wrong'));
  [...dispatcher.peers.values()][0]!.session.close('KICKED');
  await closed.client.close();
  await runtime.advance(MINUTE + 1000);
  assert.deepEqual(kicked.events, ['closed', 'KICKED']);
  assert.deepEqual(expired.events, ['disconnected', 'closed', 'UNAUTHENTICATED']);
  assert.deepEqual([closed.events, errors], [['closed'], ['UNAUTHENTICATED']]);
});
