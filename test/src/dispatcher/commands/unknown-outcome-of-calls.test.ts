import assert from 'node:assert/strict';
import { test } from 'node:test';
import { TrunklineError } from '@trunkline/proto';
import { CODE, topologies } from '../../support/topologies.js';

for (const [where, start] of topologies) {
  for (const hasResponded of [false, true]) {
    const when = hasResponded ? 'after' : 'before';
    test(`a call's handler that throws OUTCOME_UNKNOWN ${when} a response causes REFUSED, ${where}`, async () => {
      const { provide, client, advance } = await start({ serves: 'calls', deadline: '1m' });
      await provide((request) => {
        if (hasResponded) request.respond('progress');
        throw new TrunklineError('OUTCOME_UNKNOWN', 'the bank timed out');
      });
      const failure = assert.rejects(client().request(CODE), { code: 'REFUSED', message: /the bank timed out/ });
      await Promise.all([failure, advance(3000)]);
    });
  }
}
