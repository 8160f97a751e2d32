import assert from 'node:assert/strict';
import { test } from 'node:test';
import { requires } from '../support/requirements.js';
import { type Fault, startGuideDesk } from './guide-desk.js';

const NEEDS = { ...requires('postgresql', 'postgres-js', 'nats-server'), timeout: 900_000 };
/** Their number is odd, so that each comes with and without later writes. */
const FAULTS: readonly Fault[] = ['none', 'backend', 'dispatcher', 'listener', 'dispatcher'];
const ROUNDS = Number(process.env.QUERY_ROUNDS ?? 20);

for (const nodes of [1, 3] as const) {
  test(`views equal the database and no command is early through kills, on ${nodes} nodes`, NEEDS, async (t) => {
    const { round, commands } = await startGuideDesk(t, { nodes });
    for (let index = 0; index < ROUNDS; index++) await round(FAULTS[index % FAULTS.length]!, index % 2 === 1);
    t.diagnostic(JSON.stringify(commands));
    assert.deepEqual([commands.early, commands.shown > 10 * ROUNDS], [0, true]);
  });
}

test('without invalidations, both checks fail', NEEDS, async (t) => {
  const { round, commands } = await startGuideDesk(t, { invalidates: false });
  await assert.rejects(round('none', false, 3000), /every view equals the database/);
  assert.notEqual(commands.early, 0);
});
