import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { TrunklineError } from '@trunkline/proto';
import { decodeJson } from '@trunkline/proto/internal';
import { Provider, response } from '@trunkline/publisher/core';
import { CENTRE, CODE, dial, standalone } from '../support/topologies.js';

const unloaded = {
  toJSON() {
    throw new Error('cannot reach postgres://app:secret@db');
  },
};

for (const [name, code, handler] of [
  ['the exception of a toJSON method', 'BODY_INVALID', () => unloaded],
  ['a key of the body', 'BODY_INVALID', () => ({ sessions: { secret: new Map() } })],
  ["another service's body", 'BODY_INVALID', () => decodeJson(new TextEncoder().encode('secret'))],
  ['the name of an attribute', 'META_INVALID', () => response(1, { attrs: { secret: {} as never } })],
] as const) {
  test(`an encoding error that quotes ${name} is reported to the provider, and callers get only its code`, async () => {
    const { system, client: connect, advance } = await standalone({});
    const provider = new Provider();
    const reported: string[] = [];
    provider.on('error', ({ message }) => reported.push(message));
    provider.attach(dial(system, CENTRE));
    provider.provideCall(CODE, handler);
    const client = connect();
    await advance(100);
    const failure = client.request(CODE).then(
      () => assert.fail('the call was answered'),
      (error: TrunklineError) => error,
    );
    await advance(1000);
    assert.equal((await failure).code, code);
    assert.doesNotMatch((await failure).message, /secret/);
    assert.match(reported.join(), /secret/);
  });
}
