import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Type } from '@trunkline/proto/internal';
import { RelayRequest } from '../../../dispatcher/dist/protocol/relay/relay-request.js';
import { dropMessages, patch } from './patch.js';
import { RelaySimulation } from './relay.js';

const SEEDS = 12;

/** Runs seeds until one fails. Returns the failure, or undefined if all seeds pass. */
async function firstFailure(): Promise<unknown> {
  for (let seed = 1; seed <= SEEDS; seed++) {
    try {
      const messages = await new RelaySimulation(seed).run();
      assert.ok(messages > 100, `seed ${seed} delivered ${messages} messages`);
    } catch (error) {
      return `seed ${seed}: ${(error as Error).stack}`;
    }
  }
  return undefined;
}

test('a relay keeps one upstream subscription and causes no duplicate or unreported loss under faults', async () => {
  assert.equal(await firstFailure(), undefined);
});

test('canary: detects a relay that does not report losses', async (t) => {
  t.after(dropMessages(Type.GAP));
  assert.match(String(await firstFailure()), /without a gap event/);
});

test('canary: detects a relay that forgets its resume position', async (t) => {
  t.after(patch(RelayRequest, 'startFrom', (_self, original) => original(undefined, true)));
  assert.match(String(await firstFailure()), /relay \(rule 1\)/);
});
