import assert from 'node:assert/strict';
import { test } from 'node:test';
import { userOf } from '../../../subscriber-sdk/dist/react/token-user.js';

const user = (claims: string) => userOf(`e30.${Buffer.from(claims).toString('base64url')}.x`, 'id');

test('userClaim ignores every other claim except the issuer', () => {
  assert.equal(user('{"csrf":"a\\"1","id":7,"exp":1.5e9}'), user('{ "id": "7", "team": { "id": -8 } }'));
  assert.notEqual(user('{"id":7,"iss":"a"}'), user('{"id":7,"iss":"b"}'));
});

test('userClaim tells neighbouring 64-bit IDs apart', () => {
  assert.notEqual(user('{"id":9007199254740992}'), user('{"id":9007199254740993}'));
});

test('tokens that lack the claim are not one user', () => {
  assert.notEqual(user('{"id":null,"sub":"a"}'), user('{"id":null,"sub":"b"}'));
});
