import assert from 'node:assert/strict';
import { createHash } from 'node:crypto';
import { test } from 'node:test';
import { type Link, payload, singleMessage, type TrunklineError, Type } from '@trunkline/proto/internal';
import { curveKeyBytes, curveKeyPair, hasKey, proveKey } from '@trunkline/proto/internal/node';
import { connect } from '@trunkline/subscriber';
import { temporaryFolder } from '../../support/cli-daemon.js';
import { InProcessDaemon, quiet } from '../../support/in-process-daemon.js';
import { type Pair, writeKeys } from '../../support/keys.js';

const [server, known, listed, other] = [curveKeyPair(), curveKeyPair(), curveKeyPair(), curveKeyPair()];
const nonce = Uint8Array.of(1, 2, 3);
const bytes = ({ publicKey }: Pair) => curveKeyBytes(publicKey)!;

test('a key proof requires the secret key and is valid for only one dispatcher and one session', () => {
  const proof = proveKey(known.secretKey, server.publicKey, nonce)!;
  const shown = { key: bytes(known), proof, nonce };
  assert.ok(hasKey(server.secretKey, shown));
  assert.ok(!hasKey(other.secretKey, shown), 'another dispatcher');
  assert.ok(!hasKey(server.secretKey, { ...shown, nonce: Uint8Array.of(1, 2, 4) }), 'another session');
  assert.ok(!hasKey(server.secretKey, { ...shown, key: bytes(listed) }), 'another key');
  for (const wrong of [new Uint8Array(0), proof.slice(1), proveKey(listed.secretKey, server.publicKey, nonce)!]) {
    assert.ok(!hasKey(server.secretKey, { ...shown, proof: wrong }));
  }
  // These degenerate keys would give every peer the same shared secret.
  for (const key of [new Uint8Array(32), Uint8Array.of(1, ...Array(31).fill(0)), new Uint8Array(3)]) {
    assert.equal(proveKey(server.secretKey, key, nonce), undefined);
    assert.ok(!hasKey(server.secretKey, { key, proof, nonce }));
  }
});

test('a listed key grants its name and role, an unlisted key is rejected, and a token takes precedence', async (t) => {
  const access = {
    roles: { viewer: { subscribe: [1] }, owner: { subscribe: 'all', admin: ['view'] } },
    keys: [known, other].map(({ publicKey }, index) => ({
      name: `plant ${7 + index}`,
      key: publicKey,
      role: 'viewer',
    })),
    tokens: [{ name: 'ada', role: 'owner', sha256: createHash('sha256').update('token').digest('hex') }],
  };
  const { curve } = writeKeys(temporaryFolder(t), { own: server, allowed: [known.publicKey, listed.publicKey] });
  const services = [{ code: '1-2' }];
  const local = await InProcessDaemon.start(t, services, { access, curve });
  const enter = async (pair: Pair, token?: string) => {
    const keys = { ...pair, serverKey: server.publicKey };
    const client = await connect(local.address, { ...quiet, curve: keys, ...(token === undefined ? {} : { token }) });
    t.after(() => client.close());
    return client;
  };
  const whoIs = () =>
    [...local.dispatcher.peers.values()].map(({ principal: { name, role } }) => `${name}: ${role.name}`);
  const code = (wanted: string) => (error: TrunklineError) => error.code === wanted;

  const warned = local.logged.filter(({ path }) => path === '$.access.keys[1].key').map(({ msg }) => msg);
  assert.deepEqual(warned, ['this key cannot connect because it is not listed in "curve.allowedKeysFile"']);
  const client = await enter(known);
  assert.deepEqual(whoIs(), ['plant 7: viewer']);
  await assert.rejects(client.request(2), code('FORBIDDEN'));
  await assert.rejects(enter(listed), code('UNAUTHENTICATED'));
  await enter(known, 'token');
  assert.deepEqual(whoIs(), ['plant 7: viewer', 'ada: owner']);

  // Send an invalid proof, and then a valid proof over an unencrypted link.
  const { dispatcher } = local;
  const hello = { nonce, instance: nonce, heartbeatMs: 1000, key: bytes(known) };
  const answer = (proof: Uint8Array, encrypted: boolean) => {
    const sent: Uint8Array[] = [];
    const link: Link = { label: 'by hand', encrypted, send: (batch) => void sent.push(batch), close() {} };
    dispatcher.host.onBatch(link, singleMessage({ type: Type.HELLO }, payload.hello.encode({ ...hello, proof })));
    return payload.readPayload(payload.bye, sent[0]!, 0).code;
  };
  assert.equal(answer(nonce, true), 'UNAUTHENTICATED');
  assert.equal(answer(proveKey(known.secretKey, server.publicKey, nonce)!, false), 'UNAUTHENTICATED');

  // A reload can change the key's role. Removing the key closes its sessions.
  const listen = [local.address];
  const keys = [{ ...access.keys[0]!, role: 'owner' }];
  local.write({ listen, services, curve, access: { ...access, keys } });
  await local.daemon.reloadOrThrow();
  assert.deepEqual(whoIs(), ['plant 7: owner', 'ada: owner']);
  const gone = new Promise((resolve) => client.on('state', (state, why) => state === 'closed' && resolve(why?.code)));
  local.write({ listen, services, curve, access: { ...access, keys: [] } });
  await local.daemon.reloadOrThrow();
  assert.equal(await gone, 'UNAUTHENTICATED');
});
