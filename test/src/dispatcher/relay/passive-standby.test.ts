// A request returns from a standby that sends no response (docs/providers.md#passive-standbys).
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { TrunklineError } from '@trunkline/proto';
import type { Subscription } from '@trunkline/publisher/core';
import { Client } from '@trunkline/subscriber/core';
import { relayTo } from '../../support/memory-relays.js';
import { record } from '../../support/memory-system.js';
import { A, B, EDGE, passive, start } from './three-entries.js';

for (const kind of ['relay', 'static'] as const) {
  for (const code of ['REFUSED', 'FORBIDDEN', 'PARAMS_INVALID', 'HANDLER_FAILED'] as const) {
    test(`${kind}: a standby's ${code} lets a call wait for the primary, whose own error ends it`, async () => {
      const { world, serve, call, runs } = await start(kind);
      await serve(B, () => {
        throw code === 'HANDLER_FAILED' ? new Error('down') : new TrunklineError(code, 'passive');
      });
      const result = call();
      await world.advance(30_000);
      assert.equal(result.outcome, 'pending');
      await serve(A, (run) => run.refuse('REFUSED'));
      assert.deepEqual([result.outcome, runs], ['REFUSED', [B, A]]);
    });
  }

  for (const [behavior, handler] of Object.entries(passive)) {
    if (kind === 'relay' && behavior === 'accepts') continue;
    test(`${kind}: the primary gets a stream back from a standby that ${behavior}`, async () => {
      for (const options of [
        {},
        { keep: 'lastPerKey' },
        { retry: true },
        { deadline: '1s' },
        { cache: '1m', deadline: '1h' },
      ]) {
        for (const warmUp of [500, 20_000]) {
          const { world, client, serve, runs, entries } = await start(kind, options, options);
          await serve(B, handler);
          const subscription = client.subscribe(1);
          const seen = record(subscription);
          await world.advance(warmUp);
          if (kind === 'static') assert.equal(entries().length, 1);
          await serve(A, (run) => {
            run.respond('primary', { key: 'k' });
            run.loaded();
          });
          if (kind === 'relay') await world.advance(10_000);
          const context = JSON.stringify({ options, warmUp, seen, runs: runs.length });
          assert.deepEqual([subscription.state, seen.at(-1), entries()], ['live', 'primary', [A]], context);
          assert.ok(runs.length <= 6, context);
          // An accepted stream gets a gap whenever it changes its central dispatcher, and events whenever they change their run.
          const mayHaveGap = kind === 'relay' || !('keep' in options || 'cache' in options);
          assert.ok(mayHaveGap || !seen.some((event) => event.startsWith('gap')), context);
        }
      }
    });
  }

  for (const behavior of ['reports an outage', 'accepts and fails']) {
    test(`${kind}: the primary gets a call back from a standby that ${behavior}`, async () => {
      const { world, serve, call, runs } = await start(kind);
      await serve(B, passive[behavior]);
      const result = call();
      await world.advance(30_000);
      await serve(A, () => 'answer');
      assert.deepEqual([result.outcome, runs], ['answer', [B, A]]);
    });
  }

  test(`${kind}: a stream is stale after the error of a standby that had accepted it`, async () => {
    const { world, client, serve } = await start(kind);
    await serve(B, passive['accepts and fails']);
    const subscription = client.subscribe(1);
    await world.advance(100);
    assert.equal(subscription.state, 'stale');
  });

  test(`${kind}: a call that is running at a standby is not repeated at the primary`, async () => {
    const { world, serve, call, runs } = await start(kind);
    let answer = (_: string) => {};
    await serve(B, () => new Promise((resolve) => (answer = resolve)));
    const result = call();
    await world.advance(5000);
    await serve(A, () => 'again');
    await world.advance(30_000);
    answer('slow');
    await world.advance(10);
    assert.deepEqual([result.outcome, runs], ['slow', [B]]);
  });

  test(`${kind}: no request waits at the primary while a quiet standby serves the stream`, async () => {
    const { world, client, serve, entries } = await start(kind);
    const handlers: Subscription[] = [];
    await serve(B, (run) => void handlers.push(run));
    const subscription = client.subscribe(1);
    await world.advance(60_000);
    assert.deepEqual([subscription.state, entries()], ['live', [B]]);
    handlers[0]!.stale('database down');
    await world.advance(20_000);
    handlers[0]!.live();
    await world.advance(10_000);
    assert.deepEqual([subscription.state, entries(), handlers.length], ['live', [B], 1]);
  });

  for (const event of ['its first response', 'a reload that adds failoverAfter']) {
    test(`${kind}: a quiet standby is not interrupted, and keeps its stream after ${event}`, async () => {
      const { world, client, serve, runs, entries, providers } = await start(kind);
      const handlers: Subscription[] = [];
      await serve(B, (run) => void handlers.push(run));
      const subscription = client.subscribe(1);
      await world.advance(60_000);
      handlers[0]!.stale('database down');
      await world.advance(20_000);
      handlers[0]!.live();
      if (event === 'its first response') handlers[0]!.respond(1);
      else await world.reload(EDGE, [{ code: 1, providers, failoverAfter: '5s' }]);
      await world.advance(10_000);
      await serve(A);
      await world.advance(30_000);
      assert.deepEqual([subscription.state, runs, entries()], ['live', [B], [B]]);
    });
  }

  test(`${kind}: waiting subscribers learn of a standby's error, also behind a further relay`, async () => {
    const { world, client, serve } = await start(kind);
    const further = 'tcp://127.0.0.1:7404';
    await world.start(further, [{ code: 1, providers: [relayTo(EDGE)] }]);
    const reasons: string[] = [];
    const watch = (at: number, each: Client) =>
      each.subscribe(1).on('waiting', ({ message }) => (reasons[at] = message));
    watch(0, client);
    watch(1, new Client(world.dial(further)));
    await world.advance(3000);
    await serve(B, () => Promise.reject(new TrunklineError('REFUSED', 'passive')));
    await world.advance(12_000);
    watch(2, new Client(world.dial(EDGE)));
    await world.advance(1000);
    assert.deepEqual(reasons, Array(3).fill('waiting: no provider for service 1: a standby answered REFUSED: passive'));
  });
}
