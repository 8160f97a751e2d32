import assert from 'node:assert/strict';
import { test } from 'node:test';
import { RefreshTokens } from '../../../dispatcher/dist/sources/process/network/refresh-token.js';
import { StoredState } from '../../../dispatcher/dist/sources/process/stored-state.js';
import { SimulatedClients, settled, TOKEN_URL } from './simulated-clients.js';

const grant = (token = 'refresh-0', more = {}) => ({
  oauth: { url: TOKEN_URL, form: { grant_type: 'refresh_token', refresh_token: token, ...more } },
});

/** A server that accepts each refresh token once. */
class RotatingServer {
  issued = 0;
  reuses = 0;
  /** Delays the answers, after the rotation. */
  gate: Promise<void> | undefined = undefined;

  hold(): () => void {
    let open = () => {};
    this.gate = new Promise((resolve) => {
      open = resolve;
    });
    return open;
  }

  runner(): SimulatedClients {
    const clients = new SimulatedClients();
    clients.answer = async ({ refresh_token: given }) => {
      if (given !== `refresh-${this.issued}`) return { error: 'invalid_grant', reuses: ++this.reuses };
      const number = ++this.issued;
      await this.gate;
      return { access_token: `access-${number}`, refresh_token: `refresh-${number}`, expires_in: 100 };
    };
    return clients;
  }
}

test('runners continue from the saved refresh token, until another one is configured', async () => {
  const server = new RotatingServer();
  const saved = new StoredState();
  const [first, second] = [server.runner(), server.runner()];
  const [one, two] = [first.open(grant(), saved), second.open(grant(), saved)];
  assert.deepEqual([await first.tokenOf(one), await second.tokenOf(two)], ['access-1', 'access-2']);
  await first.pass(100);
  assert.equal(await first.tokenOf(one), 'access-3');
  server.issued = 50;
  assert.equal(await first.tokenOf(first.open(grant('refresh-50'), saved, one)), 'access-51');
  assert.equal(server.reuses, 0);
});

test('an access token is used only after its refresh token is stored', async () => {
  const runner = new RotatingServer().runner();
  const saved = new StoredState();
  let stored = () => {};
  saved.save = () =>
    new Promise((resolve) => {
      stored = resolve;
    });
  const token = runner.tokenOf(runner.open(grant(), saved));
  assert.equal(await Promise.race([token, settled().then(() => 'waiting')]), 'waiting');
  stored();
  assert.equal(await token, 'access-1');
});

test('a slow rotation survives the timeout and a reload, and the next request waits for it', async () => {
  const server = new RotatingServer();
  const runner = server.runner();
  const saved = new StoredState();
  const release = server.hold();
  const old = runner.open({ ...grant(), timeout: '1s' }, saved);
  const abandoned = assert.rejects(runner.tokenOf(old), /no access token within 1 s/);
  await runner.pass(30);
  await abandoned;
  const next = runner.open(grant('refresh-0', { client_secret: 'changed' }), saved, old);
  old.close();
  const token = runner.tokenOf(next);
  await settled();
  release();
  assert.deepEqual([await token, server.reuses], ['access-2', 0]);
});

test('a runner that stops waits for a rotation, and starts no other', async () => {
  const server = new RotatingServer();
  const runner = server.runner();
  const saved = new StoredState();
  const release = server.hold();
  const client = runner.open(grant(), saved);
  void runner.tokenOf(client);
  await settled();
  const closed = RefreshTokens.of(runner.context).close();
  assert.equal(await Promise.race([closed, settled().then(() => 'waiting')]), 'waiting');
  release();
  await closed;
  await runner.pass(100);
  await assert.rejects(runner.tokenOf(client), /closed/);
  const successor = server.runner();
  assert.equal(await successor.tokenOf(successor.open(grant(), saved)), 'access-2');
});

test('two sources with one refresh token share its successors, also after a restart', async () => {
  const server = new RotatingServer();
  const runner = server.runner();
  const states = [new StoredState(), new StoredState()];
  const clients = states.map((saved) => runner.open(grant(), saved));
  assert.deepEqual(await Promise.all(clients.map((client) => runner.tokenOf(client))), ['access-1', 'access-1']);
  const alone = server.runner();
  assert.equal(await alone.tokenOf(alone.open(grant(), states[1])), 'access-2');
  const both = server.runner();
  const [outdated] = states.map((saved) => both.open(grant(), saved));
  assert.deepEqual([await both.tokenOf(outdated!), server.reuses], ['access-3', 0]);
});

test('a refresh token with a known lifetime is renewed without requests, also after a restart', async (t) => {
  const runner = new SimulatedClients();
  t.mock.method(Date, 'now', () => runner.now);
  for (const [stated, configured, renewals] of [
    [{ refresh_token_expires_in: 200 }, {}, 5],
    [{}, { refreshTokenLifetime: '200s' }, 5],
    [{ refresh_expires_in: 0 }, {}, 0],
    [{}, { refreshTokenLifetime: '30d' }, 0],
  ] as const) {
    runner.answer = () => ({ access_token: 'access', refresh_token: `refresh-${runner.forms.length}`, ...stated });
    const [saved, options] = [new StoredState(), { oauth: { ...grant().oauth, ...configured } }];
    const first = runner.open(options, saved);
    await runner.tokenOf(first);
    first.close();
    const { length } = runner.forms;
    const second = runner.open(options, saved);
    for (let step = 0; step < 50; step++) await runner.pass(10);
    second.close();
    assert.equal(runner.forms.length - length, renewals);
  }
});
