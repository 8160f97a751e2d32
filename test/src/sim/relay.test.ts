import assert from 'node:assert/strict';
import { test } from 'node:test';
import { RelayRequest } from '../../../dispatcher/dist/protocol/relay/relay-request.js';
import { Stream } from '../../../dispatcher/dist/streams/stream.js';
import { patch } from './patch.js';
import { RelaySimulation } from './relay.js';

const SEEDS = 12;

/** Runs seeds until one fails. Returns what it found. */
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

test('two dispatchers in a chain: one upstream, nothing twice, nothing lost without a word, whatever breaks between them', async () => {
  assert.equal(await firstFailure(), undefined);
});

test('canary: a relay that does not tell what was lost is found', async (t) => {
  t.after(patch(Stream, 'upstreamMissed', () => undefined));
  assert.match(String(await firstFailure()), /no gap was told/);
});

test('canary: a relay that forgets where it was is found', async (t) => {
  t.after(patch(RelayRequest, 'startFrom', (_self, original) => original(undefined, true)));
  assert.match(String(await firstFailure()), /relay \(rule 1\)/);
});
