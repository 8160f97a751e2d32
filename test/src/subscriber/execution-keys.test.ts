import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Client, type TypedClient } from '@trunkline/subscriber/core';
import { relayTo } from '../support/memory-relays.js';
import { CENTRE, CODE, EDGE, standalone, topologies } from '../support/topologies.js';
import { traceOf } from '../support/traces.js';

for (const [where, start] of topologies) {
  for (const [kind, service, expected] of [
    ['undeclared calls join a run only with its key', {}, [0, 0, 1, 2, 0, 0, 1, 3]],
    ['declared calls join a run only with its key', { serves: 'calls', deadline: '1m' }, [0, 0, 1, 2, 0, 0, 1, 3]],
    ['a cache ignores execution keys', { cache: '1m', deadline: '1h' }, [0, 0, 0, 0, 0, 0, 0, 0]],
  ] as const) {
    test(`${kind} ${where}`, async () => {
      const topology = await start(service);
      const runs = await topology.provide();
      const answers = [];
      for (const client of [topology.client(), topology.nearClient()]) {
        for (const execution of ['a', 'a', '日'.repeat(256), undefined]) {
          answers.push(client.request(CODE, { execution }).then((answer) => answer.json()));
          await topology.advance(500);
        }
      }
      for (const [index, run] of runs.entries()) run.respond(index, { final: true });
      await topology.advance(1000);
      assert.deepEqual(await Promise.all(answers), expected);
    });
  }
}

test('calls keep their execution keys and traces across a restart of the dispatcher', async () => {
  const { system, client, provide, advance } = await standalone({});
  const runs = await provide();
  const typed = client() as TypedClient<{ [CODE]: { params: { id: number }; body: string } }>;
  for (const key of [1, 2]) void typed.request(CODE, { params: { id: 7 }, execution: `${key}`, trace: traceOf(key) });
  await advance(1000);
  await system.kill(CENTRE);
  await system.start(CENTRE, [{ code: CODE }]);
  system.network.restore(CENTRE);
  await advance(10_000);
  assert.deepEqual(
    runs.map((run) => run.trace),
    [1, 2, 1, 2].map(traceOf),
  );
});

test('a call with an invalid execution key fails, and starts no run', async () => {
  const { client, provide, advance } = await standalone({});
  const runs = await provide();
  const caller = client();
  for (const key of ['', 'k'.repeat(257), '\ud800', 42, { id: 'a' }, true]) {
    const refusal = { code: 'OPTION_INVALID', message: /^execution / };
    await assert.rejects(caller.request(CODE, { execution: key as string }), refusal);
  }
  await advance(1000);
  assert.equal(runs.length, 0);
});

test('an execution key of null counts as absent', async () => {
  const { client, provide, advance } = await standalone({});
  const runs = await provide();
  const caller = client();
  const answers = [null, undefined, null].map((key) => caller.request(CODE, { execution: key as never }));
  await advance(1000);
  for (const [index, run] of runs.entries()) run.respond(index, { final: true });
  await advance(1000);
  assert.deepEqual(
    (await Promise.all(answers)).map((answer) => answer.json()),
    [0, 0, 0],
  );
});

test('a relay refuses a call whose key makes it too large for the upstream dispatcher', async () => {
  const { system, advance } = await standalone({ limits: { maxParams: 900 } }, { session: { maxMessage: '1KiB' } });
  await system.start(EDGE, [{ code: CODE, providers: [relayTo(CENTRE)] }]);
  const answer = new Client(system.dial(EDGE)).request(CODE, { params: 'p'.repeat(500), execution: '日'.repeat(256) });
  await Promise.all([assert.rejects(answer, { code: 'MESSAGE_TOO_LARGE' }), advance(31_000)]);
});
