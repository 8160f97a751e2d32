import assert from 'node:assert/strict';
import { test } from 'node:test';
import { command } from '@trunkline/subscriber/core';
import { valuesOf } from '../../../../dispatcher/dist/core/params-pattern.js';
import { record } from '../../support/memory-system.js';
import { COUNT, MEMBER, NEWS, places, RED, REPLY, REPORT, services } from './desk.js';

const BOB = { user: 'token:bob', team: 'red' };

for (const [where, start] of places) {
  /** The authorizer reads its answer at once. While `isHeld` is set, it returns that only when the test calls `finish`. */
  const serving = async () => {
    const desk = await start();
    const backend = desk.serveData();
    const decider = desk.provider();
    const runs = { isHeld: false, count: 0, held: [] as (() => void)[] };
    decider.provideQuery(MEMBER, async ({ params }) => {
      const answer = desk.isMember(params);
      runs.count++;
      if (runs.isHeld) await new Promise<void>((resolve) => runs.held.push(resolve));
      return answer;
    });
    const bob = desk.client('bob');
    const lines = record(bob.subscribe(NEWS, RED));
    assert.equal(await desk.outcome(bob.request(REPORT, RED)), 'report 1');
    const invalidate = async (isMember: boolean) => {
      if (isMember) desk.members.add('bob red');
      else desk.members.delete('bob red');
      const confirmed = backend.invalidate(MEMBER, BOB);
      await desk.advance(1);
      assert.equal(await confirmed, true);
    };
    const finish = () => {
      runs.held.shift()!();
      return desk.advance(10);
    };
    return { desk, backend, decider, runs, bob, lines, invalidate, finish };
  };

  test(`an invalidation from another process removes a member, and one that changes nothing pauses nobody, ${where}`, async () => {
    const { desk, bob, lines, invalidate, runs } = await serving();
    await invalidate(true);
    await desk.advance(5000);
    await desk.write('one');
    await invalidate(false);
    await desk.write('two');
    assert.deepEqual([lines, runs.count], [['live', 'one', 'end FORBIDDEN'], 3]);
    await invalidate(true);
    assert.equal(await desk.outcome(bob.request(REPORT, RED)), 'report 1');
  });

  test(`a yes that was read before the removal opens nothing, ${where}`, async () => {
    const { desk, bob, invalidate, runs, finish } = await serving();
    runs.isHeld = true;
    await invalidate(true);
    const early = bob.request(REPORT, RED);
    assert.equal(await desk.outcome(early), 'waiting');
    await invalidate(false);
    const late = desk.client('bob').request(REPORT, RED);
    const outcomes = async () => [await desk.outcome(early), await desk.outcome(late)];
    await finish();
    assert.deepEqual(await outcomes(), ['waiting', 'waiting']);
    await finish();
    assert.deepEqual(await outcomes(), ['FORBIDDEN', 'FORBIDDEN']);
  });

  test(`a no that was read before the user was added refuses no request, ${where}`, async () => {
    const { desk, bob, invalidate, runs, finish } = await serving();
    runs.isHeld = true;
    await invalidate(false);
    await invalidate(true);
    const answer = bob.request(REPORT, RED);
    assert.equal(await desk.outcome(answer), 'waiting');
    await finish();
    await finish();
    assert.equal(await desk.outcome(answer), 'report 1');
  });

  test(`an unused yes is outdated too, ${where}`, async () => {
    const { desk, backend, runs } = await serving();
    assert.equal(await desk.outcome(desk.client('ada').request(REPORT, RED), 1000), 'report 1');
    runs.isHeld = true;
    desk.members.delete('ada red');
    void backend.invalidate(MEMBER, { user: 'token:ada' });
    await desk.advance(1);
    assert.equal(await desk.outcome(desk.client('ada').request(REPORT, RED), 3000), 'waiting');
  });

  test(`subscriptions pause 2 seconds after an invalidation that a frozen backend does not answer, ${where}`, async () => {
    const { desk, lines, invalidate, runs, finish } = await serving();
    runs.isHeld = true;
    await invalidate(true);
    await desk.advance(1900);
    await desk.write('early');
    await desk.advance(100);
    await desk.write('late');
    assert.deepEqual(lines, ['live', 'early', 'disconnected']);
    await desk.advance(6000);
    await finish();
    assert.deepEqual(lines, ['live', 'early', 'disconnected', 'live', 'late']);
  });

  test(`an overdue invalidation also holds back a running call and a waiting command, ${where}`, async () => {
    const { desk, backend, bob, runs, finish } = await serving();
    const { promise, resolve } = Promise.withResolvers<string>();
    void backend.close();
    const other = desk.provider();
    other.provideCall(REPORT, () => promise);
    desk.members.add('bob blue');
    const blue = { params: { team: 'blue' } };
    const [call, waiting] = [bob.request(REPORT, blue), command(bob, REPLY, blue)];
    waiting.catch(() => {});
    await desk.advance(1000);
    runs.isHeld = true;
    desk.members.delete('bob blue');
    void other.invalidate(MEMBER, { team: 'blue' });
    await desk.advance(2100);
    resolve('secret');
    assert.deepEqual([await desk.outcome(call), await desk.outcome(waiting)], ['waiting', 'waiting']);
    await finish();
    assert.deepEqual([await desk.outcome(call), await desk.outcome(waiting)], ['FORBIDDEN', 'FORBIDDEN']);
  });

  for (const isMember of [false, true])
    test(`a waiting command ${isMember ? 'starts only after' : 'does not start before'} the run of an invalidation, ${where}`, async () => {
      const { desk, bob, invalidate, runs, finish } = await serving();
      const waiting = ['a', 'b'].map((execution) => command(bob, REPLY, { ...RED, execution }));
      for (const each of waiting) assert.equal(await desk.outcome(each), 'waiting');
      runs.isHeld = true;
      await invalidate(isMember);
      let started = '';
      desk.provider(true).provideCall(REPLY, ({ execution }) => (started += execution));
      await desk.advance(1000);
      assert.equal(started, '');
      await finish();
      assert.deepEqual([await desk.outcome(waiting[1]!), started], isMember ? ['ab', 'ab'] : ['FORBIDDEN', '']);
    });

  test(`a command in the queue of a busy provider does not start after a removal, ${where}`, async () => {
    const { desk, bob, invalidate, runs, finish } = await serving();
    await desk.reload(services.map((each) => (each.code === REPLY ? { ...each, concurrency: 1 } : each)));
    const { promise, resolve } = Promise.withResolvers<string>();
    let starts = 0;
    desk.provider(true).provideCall(REPLY, () => (++starts === 1 ? promise : 'second'));
    await desk.advance();
    const [first, second] = [command(bob, REPLY, RED), command(bob, REPLY, RED)];
    assert.deepEqual([await desk.outcome(second), starts], ['waiting', 1]);
    runs.isHeld = true;
    await invalidate(false);
    resolve('first');
    assert.deepEqual([await desk.outcome(first, 1000), starts], ['first', 1]);
    await finish();
    assert.deepEqual([await desk.outcome(second), starts], ['FORBIDDEN', 1]);
  });

  test(`a dispatcher that was suspended delivers nothing on an old decision, ${where}`, async () => {
    const { desk, bob, lines, runs, finish } = await serving();
    const adas = record(desk.client('ada').subscribe(NEWS, RED));
    await desk.advance();
    runs.isHeld = true;
    desk.members.delete('bob red');
    // The invalidation is still in a socket, and input precedes the timers.
    desk.suspend(3000);
    await desk.write('late');
    const answer = bob.request(REPORT, RED);
    assert.deepEqual([lines, await desk.outcome(answer)], [['live', 'disconnected'], 'waiting']);
    runs.isHeld = false;
    while (runs.held.length > 0) await finish();
    assert.deepEqual([lines.at(-1), lines.includes('late')], ['end FORBIDDEN', false]);
    assert.equal(await desk.outcome(answer), 'FORBIDDEN');
    assert.deepEqual(adas, ['live', 'disconnected', 'live', 'late']);
  });

  test(`a dispatcher that was suspended admits nobody on an unused yes, ${where}`, async () => {
    const { desk } = await serving();
    const ada = desk.client('ada');
    assert.equal(await desk.outcome(ada.request(REPORT, RED), 1000), 'report 1');
    desk.members.delete('ada red');
    desk.suspend(3000);
    assert.equal(await desk.outcome(ada.request(REPORT, RED)), 'FORBIDDEN');
  });

  test(`a short suspension does not prolong the 2 seconds, and by itself repeats no decision, ${where}`, async () => {
    const { desk, lines, invalidate, runs } = await serving();
    desk.suspend(1500);
    await desk.write('one');
    assert.equal(runs.count, 1);
    runs.isHeld = true;
    await invalidate(false);
    await desk.advance(1900);
    desk.suspend(500);
    await desk.write('late');
    assert.deepEqual(lines, ['live', 'one', 'disconnected']);
  });

  test(`the safety reruns of a slow authorizer keep their interval, ${where}`, async () => {
    const desk = await start();
    desk.serveData();
    desk.provider().provideQuery(MEMBER, ({ params }) => desk.sleep(1000).then(() => desk.isMember(params)));
    const bob = desk.client('bob');
    const pages = Array.from({ length: 200 }, (_, team) => {
      desk.members.add(`bob ${team}`);
      return record(bob.subscribe(NEWS, { params: { team: `${team}` } }));
    });
    await desk.advance(5000);
    desk.members.clear();
    await desk.advance(31_000);
    assert.equal(pages.filter((lines) => lines.join() === 'live,end FORBIDDEN').length, 200);
  });

  test(`a request is told that its authorizer throws, ${where}`, async () => {
    const desk = await start();
    desk.serveData();
    const decider = desk.provider();
    decider.on('error', () => {});
    decider.provideQuery(MEMBER, () => Promise.reject(new Error('the password is wrong')));
    const failure = command(desk.client('bob'), REPLY, RED).then(String, String);
    await desk.advance(20_000);
    assert.match(
      await failure,
      /will not run: the authorizer member (has failed and is being retried|is unavailable)$/,
    );
  });

  test(`a safety rerun that takes long pauses nobody, and finds an unannounced removal, ${where}`, async () => {
    const { desk, bob, lines, runs, finish } = await serving();
    runs.isHeld = true;
    desk.members.delete('bob red');
    await desk.advance(35_000);
    assert.deepEqual([runs.held.length, lines], [1, ['live']]);
    assert.equal(await desk.outcome(bob.request(REPORT, RED)), 'report 1');
    await finish();
    assert.deepEqual(lines, ['live', 'end FORBIDDEN']);
  });

  if (where === 'in a cluster')
    for (const isFrozen of [false, true])
      test(`a node that may miss invalidations cuts off within 2 seconds, with a backend that ${isFrozen ? 'is frozen' : 'answers'}`, async () => {
        const { desk, lines, runs } = await serving();
        Object.defineProperty(desk.server.dispatcher.registry.placement, 'mayMissInvalidations', { value: true });
        await desk.advance(5100);
        runs.isHeld = isFrozen;
        desk.members.delete('bob red');
        await desk.advance(2000);
        await desk.write('late');
        assert.deepEqual(lines, ['live', isFrozen ? 'disconnected' : 'end FORBIDDEN']);
      });

  if (where === 'in a cluster') {
    /** Only the owner has Ada's decision, and the invalidation of its change reaches the two nodes separately. */
    const changingAda = async (wasMember: boolean) => {
      const { desk, runs, finish } = await serving();
      if (!wasMember) desk.members.delete('ada red');
      else assert.equal(await desk.outcome(desk.clientAtOwner('ada').request(REPORT, RED)), 'report 1');
      if (wasMember) desk.members.delete('ada red');
      else desk.members.add('ada red');
      const pattern = valuesOf({ user: 'token:ada' });
      const invalidateAt = (node: 'owner' | 'dispatcher') => {
        void desk.server[node].registry.invalidations.apply({ code: MEMBER, pattern, id: 7 });
        return desk.advance(10);
      };
      return { desk, runs, finish, invalidateAt };
    };

    test('a node does not keep a yes that the owner has sent before an invalidation reached it', async () => {
      const { desk, runs, finish, invalidateAt } = await changingAda(true);
      runs.isHeld = true;
      await invalidateAt('dispatcher');
      const ada = desk.client('ada');
      await desk.outcome(ada.request(REPORT, RED));
      await invalidateAt('owner');
      const answer = ada.request(REPORT, RED);
      assert.equal(await desk.outcome(answer), 'waiting');
      await finish();
      assert.equal(await desk.outcome(answer), 'FORBIDDEN');
    });

    test('a decision that is opened after an invalidation has reached every node runs once', async () => {
      const { desk, runs, invalidateAt } = await changingAda(false);
      await invalidateAt('dispatcher');
      await invalidateAt('owner');
      const before = runs.count;
      assert.equal(await desk.outcome(desk.client('ada').request(REPORT, RED)), 'report 1');
      assert.equal(runs.count, before + 1);
    });
  }

  test(`a dispatcher whose timers are late because of new connections repeats no decision, ${where}`, async () => {
    const { desk, lines, runs } = await serving();
    for (let second = 0; second < 5; second++) {
      desk.suspend(1000);
      desk.client('ada');
      desk.clientAtOwner('ada');
      await desk.server.runtime.settle();
    }
    await desk.write('one');
    assert.deepEqual([lines, runs.count], [['live', 'one'], 1]);
  });

  test(`a waiting command outlasts a suspension of the dispatcher, ${where}`, async () => {
    const { desk, bob } = await serving();
    const answer = command(bob, REPLY, RED);
    assert.equal(await desk.outcome(answer), 'waiting');
    desk.suspend(3000);
    await desk.advance();
    desk.provider(true).provideCall(REPLY, () => 'done');
    assert.equal(await desk.outcome(answer), 'done');
  });

  test(`an invalidation of 300 members with an authorizer of 50 ms pauses nobody, ${where}`, async () => {
    const desk = await start();
    const backend = desk.serveData();
    desk.provider().provideQuery(MEMBER, () => desk.sleep(50).then(() => true));
    const bob = desk.client('bob');
    const pages = Array.from({ length: 300 }, (_, team) =>
      record(bob.subscribe(NEWS, { params: { team: `${team}` } })),
    );
    await desk.advance(1000);
    void backend.invalidate(MEMBER);
    await desk.advance(5000);
    assert.deepEqual(new Set(pages.map(String)), new Set(['live']));
  });

  test(`an invalidation restarts a hand-written authorizer, ${where}`, async () => {
    const desk = await start();
    const backend = desk.serveData();
    desk.serveAuthorizer();
    const [ada, bob] = ['ada', 'bob'].map((user) => record(desk.client(user).subscribe(NEWS, RED)));
    await desk.advance();
    desk.members.delete('bob red');
    void backend.invalidate(MEMBER, { team: 'red' });
    await desk.advance(10);
    assert.equal(await desk.outcome(desk.client('bob').request(REPORT, RED)), 'FORBIDDEN');
    await desk.write('one');
    assert.deepEqual([ada!.at(-1), bob!.at(-1), bob!.includes('one')], ['one', 'end FORBIDDEN', false]);
  });

  test(`an authorizer does not wait behind other queries, ${where}`, async () => {
    const { desk, backend, decider, lines, invalidate } = await serving();
    let hangs = false;
    decider.provideQuery(COUNT, () => (hangs ? new Promise(() => {}) : 0));
    const ada = desk.client('ada');
    for (let team = 0; team < 10; team++) {
      desk.members.add(`ada ${team}`);
      ada.subscribe(COUNT, { params: { team: `${team}` } });
    }
    await desk.advance();
    hangs = true;
    void backend.invalidate(COUNT);
    await desk.advance();
    await invalidate(false);
    await desk.advance(10);
    assert.deepEqual(lines, ['live', 'end FORBIDDEN']);
  });
}
