import assert from 'node:assert/strict';
import { test } from 'node:test';
import { payload } from '@trunkline/proto/internal';
import { ANYBODY, NODE } from '../../../../dispatcher/dist/access/access.js';
import { noteCall } from '../../../../dispatcher/dist/streams/answers/calls.js';

const { LIVE, AFTER } = payload.StartFrom;

for (const [who, principal, peerFeatures, from, isCall] of [
  ['an older client that starts live', ANYBODY, [], LIVE, true],
  ['an older client that resumes', ANYBODY, [], AFTER, false],
  ['an older node that resumes', NODE, [], AFTER, true],
  ['a node that marks its calls', NODE, ['calls'], LIVE, false],
] as const) {
  test(`a shutdown ${isCall ? 'waits' : 'does not wait'} for an unmarked request of ${who}`, () => {
    const session = { peerHas: (feature: string) => peerFeatures.some((each) => each === feature) };
    const peer = { principal, session, calls: new Map<number, number>() };
    noteCall(peer as never, { request: 1, start: { from } } as never);
    assert.equal(peer.calls.has(1), isCall);
  });
}
