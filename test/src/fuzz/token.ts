import assert from 'node:assert/strict';
import { createHmac, generateKeyPairSync, type KeyObject, sign } from 'node:crypto';
import { TrunklineError } from '@trunkline/proto';
import { Access, type AccessDefinition, ANYBODY } from '../../../dispatcher/dist/access/access.js';
import { Credentials } from '../../../dispatcher/dist/access/credentials/index.js';
import { FULL_ROLE } from '../../../dispatcher/dist/access/role.js';
import { below, mutate, pick, randomBytes } from './random.js';

const keys = generateKeyPairSync('ed25519');
const otherKeys = generateKeyPairSync('ed25519');
const pem = keys.publicKey.export({ type: 'spki', format: 'pem' }).toString();
const credentials = new Credentials();
const definition: AccessDefinition = {
  roles: [{ ...FULL_ROLE.definition, name: 'viewer' }],
  tokens: [{ name: 'known', sha256: credentials.sha256('known'), role: 'viewer' }],
  jwt: { algorithms: ['EdDSA'], keys: pem, issuer: 'here', audience: 'trunkline', role: 'role', roles: ['viewer'] },
  anonymous: undefined,
};
const access = new Access(definition, ['text'], credentials);

const encoded = (value: unknown): string => Buffer.from(JSON.stringify(value) ?? '').toString('base64url');
const good = { sub: 'ada', role: 'viewer', iss: 'here', aud: 'trunkline' };

function signed(header: unknown, claims: unknown, key: KeyObject = keys.privateKey): string {
  const text = `${encoded(header)}.${encoded(claims)}`;
  return `${text}.${sign(null, Buffer.from(text), key).toString('base64url')}`;
}

/** Invalid values for a JWT claim or header field. */
const odd = [null, 0, -1, 1e300, '', 'none', 'HS256', [], ['trunkline'], {}, true, '\ud800', 'x'.repeat(9000)];

/** Returns an invalid token that resembles a valid JWT. */
function forged(random: () => number): string {
  const name = pick(random, ['alg', 'kid', 'crit', 'b64', 'jwk', 'typ']);
  const claim = pick(random, ['role', 'iss', 'aud', 'exp', 'nbf']);
  switch (below(random, 6)) {
    case 0:
      return signed({ alg: 'EdDSA', [name]: pick(random, odd) }, good, otherKeys.privateKey);
    case 1: {
      // Algorithm confusion: sign with the public key as an HMAC secret.
      const text = `${encoded({ alg: 'HS256' })}.${encoded(good)}`;
      return `${text}.${createHmac('sha256', pem).update(text).digest('base64url')}`;
    }
    case 2:
      return `${encoded({ alg: 'none' })}.${encoded(good)}.`;
    case 3:
      // Replace the claims after signing.
      return signed({ alg: 'EdDSA' }, { ...good, role: 'other' }).replace(/\..*\./, `.${encoded(good)}.`);
    case 4: {
      const wrong = pick(random, claim === 'exp' ? [0, -1, 1] : claim === 'nbf' ? [4e9, 1e12] : ['', 'x', null, 7]);
      return signed({ alg: 'EdDSA' }, { ...good, [claim]: wrong });
    }
    default:
      return Buffer.from(randomBytes(random, below(random, 200))).toString(pick(random, ['latin1', 'base64url']));
  }
}

/**
 * Checks whether a mutated token has the same content and signature as the original. Base64 has several encodings for
 * some byte sequences.
 */
function sameToken(token: string, original: string): boolean {
  const [text, signature] = [token, original].map((each) => each.slice(0, each.lastIndexOf('.')));
  const bytes = [token, original].map((each) => Buffer.from(each.slice(each.lastIndexOf('.') + 1), 'base64url'));
  return text === signature && bytes[0]!.equals(bytes[1]!);
}

/**
 * Checks that only configured or correctly signed tokens are accepted, and that an invalid token never causes an
 * exception.
 */
export async function fuzzToken(random: () => number, rounds: number): Promise<void> {
  for (let round = 0; round < rounds; round++) {
    const valid = signed({ alg: 'EdDSA' }, { ...good, exp: 4e9 + below(random, 1000) });
    const changed = Buffer.from(mutate(random, Buffer.from(valid))).toString('latin1');
    for (const token of [changed, forged(random)]) {
      const found = await access.identify(token);
      const wanted = sameToken(token, valid) || token === 'text' || token === 'known';
      assert.ok(wanted || found instanceof TrunklineError, `${JSON.stringify(token)} was accepted`);
      assert.notEqual(found, ANYBODY);
    }
    if (round % 50 === 0)
      assert.ok(!((await access.identify(valid)) instanceof TrunklineError), 'a valid token is accepted');
  }
}
