import assert from 'node:assert/strict';
import { test } from 'node:test';
import { CENTRE, CODE, standalone } from '../../support/topologies.js';

for (const [serves, drain, answersAt, count] of [
  ['calls', '5s', Infinity, 1],
  ['calls', '1ms', Infinity, 1],
  ['calls', '5s', 1000, 0],
  [undefined, '5s', Infinity, 0],
] as const) {
  test(`a shutdown within ${drain} warns ${count} times of ${serves ?? 'undeclared calls'} that end after ${answersAt} ms`, async () => {
    const { system, provide, client, advance } = await standalone({ serves, deadline: '1m' }, { drain });
    const runs = await provide(() => new Promise(() => {}));
    for (const id of [1, 2])
      client()
        .request(CODE, { params: { id } })
        .catch(() => {});
    await advance(500);
    const stopping = system.dispatchers.get(CENTRE)!.stop();
    if (answersAt < Infinity) {
      await advance(answersAt);
      for (const run of runs) run.respond('done', { final: true });
    }
    await advance(20_000);
    await stopping;
    assert.equal(system.warnings.filter((line) => /cut off running calls.*"drain"/.test(line)).length, count);
  });
}
