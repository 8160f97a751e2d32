// With `retry` or `"serves": "events"`, an exception of a handler does not end an accepted stream.
import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import { TrunklineError } from '@trunkline/proto';
import type { Client } from '@trunkline/subscriber/core';
import { CODE, observe, type StartTopology, topologies } from '../../support/topologies.js';

const VALUE = { keep: 'last', retry: true };
const outcomeOf = (client: Client) => {
  const call = { outcome: 'pending' };
  client.request(CODE, { timeoutMs: 60_000 }).catch(({ code }) => Object.assign(call, { outcome: code }));
  return call;
};

/** Starts a handler that responds with the number of its run, and then waits for `fail`. */
async function failing(start: StartTopology, options: object) {
  const topology = await start(options);
  let reject: (error: unknown) => void = () => {};
  let count = 0;
  const runs = await topology.provide(async (run) => {
    run.respond(++count);
    await new Promise((_, fail) => {
      reject = fail;
    });
  });
  const fail = async (error: unknown = new Error('read ECONNRESET')) => {
    await topology.advance(500);
    reject(error);
    await topology.advance(3000);
  };
  return { ...topology, runs, fail };
}

for (const [where, start] of topologies) {
  describe(where, () => {
    for (const options of [VALUE, { retry: true }, { serves: 'events' }]) {
      for (const error of [new Error('down'), new TrunklineError('BODY_INVALID')]) {
        test(`${error.name} is retried with ${JSON.stringify(options)}`, async () => {
          const { client, fail } = await failing(start, options);
          const seen = observe(client().subscribe(CODE));
          await fail(error);
          const events = seen.filter((line) => !line.startsWith('gap')).map((line) => line.split(':')[0]);
          assert.match(events.join(' '), /^live 1 (stale )+(live 2|2 live)$/);
        });
      }
    }

    for (const code of ['REFUSED', 'PARAMS_INVALID', 'FORBIDDEN'] as const) {
      test(`${code} ends a retried stream`, async () => {
        const { client, fail, runs } = await failing(start, { serves: 'events', retry: true });
        const seen = observe(client().subscribe(CODE));
        await fail(new TrunklineError(code));
        assert.deepEqual([seen.at(-1), runs.length], [`end ${code}`, 1]);
      });
    }

    const answers = [{ cache: '1m' }, { serves: 'calls' }].map((each) => ({ ...each, deadline: '1m', retry: true }));
    for (const options of [{}, { keep: 'last' }, { keep: { ring: 5 } }, ...answers]) {
      test(`an exception ends the stream with ${JSON.stringify(options)}`, async () => {
        const { client, fail, runs } = await failing(start, options);
        const seen = observe(client().subscribe(CODE));
        await fail();
        assert.deepEqual([seen.at(-1), runs.length], ['end HANDLER_FAILED', 1]);
      });
    }

    test('an exception before the acceptance refuses the request', async () => {
      const { provide, client, advance } = await start({ serves: 'events', retry: true });
      const runs = await provide(() => assert.fail('no params'));
      const seen = observe(client().subscribe(CODE));
      await advance(5000);
      assert.deepEqual([seen.at(-1), runs.length], ['end HANDLER_FAILED', 1]);
    });

    for (const readers of ['caller', 'caller, subscriber']) {
      test(`a caller gets the exception of a stream that was joined by: ${readers}`, async () => {
        const { client, advance, fail, runs } = await failing(start, VALUE);
        let call = { outcome: '' };
        for (const reader of readers.split(', ')) {
          if (reader === 'caller') call = outcomeOf(client());
          else observe(client().subscribe(CODE));
          await advance(200);
        }
        await fail();
        assert.deepEqual([call.outcome, runs.length], ['HANDLER_FAILED', 1]);
      });
    }

    test('a stream is not retried while a caller waits for the next run', async () => {
      const { client, advance, fail, runs } = await failing(start, VALUE);
      const seen = observe(client().subscribe(CODE));
      await advance(200);
      const call = outcomeOf(client());
      await fail();
      assert.deepEqual([seen.at(-1), call.outcome, runs.length], ['end HANDLER_FAILED', 'pending', 2]);
      await fail();
      assert.deepEqual([call.outcome, runs.length], ['HANDLER_FAILED', 2]);
    });

    test('a stream that a caller has opened is retried after the caller has left', async () => {
      const { client, advance, fail } = await failing(start, VALUE);
      const controller = new AbortController();
      const call = assert.rejects(client().request(CODE, { signal: controller.signal }), { code: 'ABORTED' });
      await advance(200);
      const subscription = client().subscribe(CODE);
      const seen = observe(subscription);
      await advance(200);
      controller.abort();
      await call;
      await fail();
      assert.deepEqual([subscription.state, seen.includes('2')], ['live', true]);
    });
  });
}
