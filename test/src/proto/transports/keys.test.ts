import assert from 'node:assert/strict';
import { test } from 'node:test';
import { curveKeyBytes, curveKeyPair, parseKey, parseKeys, publicKeyOf, z85 } from '@trunkline/proto/internal/node';
import fc from '../../support/fast-check.js';

test('decodes any Z85 key and rejects other values', async () => {
  await fc.assert(
    fc.property(fc.uint8Array({ minLength: 32, maxLength: 32 }), (bytes) => {
      assert.deepEqual(curveKeyBytes(z85(bytes)), new Uint8Array(bytes));
    }),
  );
  const { publicKey } = curveKeyPair();
  // Five # digits encode 85^5 - 1, which does not fit in four bytes.
  const beyond = `#####${publicKey.slice(5)}`;
  for (const wrong of ['', publicKey.slice(1), `${publicKey}0`, `~${publicKey.slice(1)}`, beyond, 5, undefined]) {
    assert.equal(curveKeyBytes(wrong), undefined, String(wrong));
  }
});

test('derives the same public key as ZeroMQ', () => {
  for (let round = 0; round < 20; round++) {
    const { publicKey, secretKey } = curveKeyPair();
    assert.equal(publicKeyOf(secretKey), publicKey);
  }
  assert.equal(publicKeyOf('none'), undefined);
});

test('parses key files with one key per line and comments', () => {
  const [one, two] = [curveKeyPair().publicKey, curveKeyPair().publicKey];
  const text = `\ufeff# ours\r\n\r\n  ${one}\t# the first # one\r\n#${two}\r\n${two}`;
  assert.deepEqual(parseKeys(text), { keys: [one, two] });
  assert.deepEqual(parseKeys('# nobody\n'), { keys: [] });
  assert.deepEqual(parseKey(`# mine\n${one}\n`), { key: one });
});

test('never mistakes a comment for a key, because no key starts with #', () => {
  const key = `#0000${curveKeyPair().publicKey.slice(5)}`;
  assert.equal(curveKeyBytes(key), undefined);
  assert.deepEqual(parseKeys(`${key}\n`), { keys: [] });
});

test('reports an invalid key by line number without revealing it', () => {
  const { publicKey, secretKey } = curveKeyPair();
  const fault = { line: 2, message: 'expected a key of 40 characters (Z85)' };
  // Make the key one digit short. It starts with 0, because a leading # would make the line a comment.
  const short = `0${secretKey.slice(2)}`;
  for (const wrong of [short, `${secretKey} ${publicKey}`, `${secretKey}x`]) {
    assert.deepEqual(parseKeys(`${publicKey}\n${wrong}\n`), fault);
  }
  assert.deepEqual(parseKey(`${publicKey}\n${publicKey}\n`), {
    line: 1,
    message: 'the file has 2 keys instead of one',
  });
  assert.deepEqual(parseKey(''), { line: 1, message: 'the file has 0 keys instead of one' });
});
