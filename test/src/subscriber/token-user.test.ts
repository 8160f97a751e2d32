import assert from 'node:assert/strict';
import { test } from 'node:test';
import { mayBeOtherUser, userOf } from '../../../subscriber-sdk/dist/react/token-user.js';

const jwt = (claims: string) => `e30.${Buffer.from(claims).toString('base64url')}.x`;
const user = (claims: string, name = 'id') => userOf(jwt(claims), name);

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

test('userClaim is a path or a name with dots, as in the dispatcher', () => {
  for (const claims of ['{"user":{"id":7},"csrf":"a"}', '{"user.id":7,"csrf":"a"}']) {
    assert.equal(user(claims, 'user.id'), user(claims.replace('"a"', '"b"'), 'user.id'));
    assert.notEqual(user(claims, 'user.id'), user(claims.replace('7', '8'), 'user.id'));
  }
});

test('a misspelt claim does not fall back to a sub that users share', () => {
  assert.notEqual(user('{"sub":"auth","id":1}', 'Id'), user('{"sub":"auth","id":2}', 'Id'));
});

test("a token may be another user's if a claim with the reported name has changed, or any claim without a name", () => {
  for (const [user, known, next, expected] of [
    ['jwt:7', '{"sub":"7","id":7}', '{"sub":"7","id":8}', true],
    ['jwt:7', '{"a":{"id":7}}', '{"a":null}', true],
    ['jwt:7', '{"id":7,"csrf":"a"}', '{"id":"7","csrf":"b"}', false],
    ['jwt:9007199254740993', '{"id":9007199254740993}', '{"id":9007199254740992}', true],
    ['jwt:Zoë', '{"id":"Zoë"}', '{"id":"Zoé"}', true],
    ['claims-0', '{"sub":"a","team":1}', '{"sub":"a","team":2}', true],
    ['claims-0', '{"sub":"a","exp":1}', '{"sub":"a","exp":2}', false],
  ] as const)
    assert.equal(mayBeOtherUser(jwt(next), { user, token: jwt(known) }), expected, next);
});
