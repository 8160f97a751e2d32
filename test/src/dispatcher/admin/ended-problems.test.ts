import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { Overview } from '@trunkline/dispatcher/internal';
import { History } from '../../../../dispatcher/dist/admin/history/history.js';
import { trunklineInProcess } from '../../support/in-process-command.js';
import { InProcessDaemon } from '../../support/in-process-daemon.js';
import { MemoryDispatcher } from '../../support/memory-dispatcher.js';
import { ask } from './operator.js';

async function start() {
  const world = await MemoryDispatcher.start([{ code: 1, name: 'quotes', probeAfter: '0s' }]);
  const { dispatcher } = world;
  dispatcher.options.daemon!.history = new History(dispatcher, { cpuMs: () => 0, takeLoopDelay: () => 0, close() {} });
  return {
    world,
    async wait(seconds: number) {
      for (let second = 0; second < seconds; second++) {
        world.date += 1000;
        await world.advance(1000);
      }
    },
    async ended() {
      const { items } = await ask(world, { show: 'events', where: 'kind == "problem"' });
      return items.map(({ severity, text }) => `${severity}: ${text}`);
    },
  };
}

test('a problem is recorded once, when it leaves the list', async () => {
  const { world, wait, ended } = await start();
  const peer = await world.peer();
  peer.request(1, 1);
  await wait(90);
  const { items } = await ask<Overview>(world, { show: 'overview' });
  assert.deepEqual([items.map(({ kind }) => kind), await ended()], [['unserved'], []]);
  const provider = await world.provider(1);
  await wait(1);
  provider.respond(provider.take('REQUEST')[0]!, 'price');
  await wait(60);
  const [entry, ...others] = await ended();
  assert.match(entry!, /^warning: ended after 1 ?m.*quotes/);
  assert.deepEqual(others, []);
  assert.deepEqual((await ask<Overview>(world, { show: 'overview' })).items, []);
});

test('the reason of a failure is on the timeline as soon as its row leaves the problem list', async () => {
  const { world, wait, ended } = await start();
  (await world.peer()).request(999, 1);
  await wait(59);
  assert.deepEqual(await ended(), []);
  await wait(2);
  assert.deepEqual((await ask<Overview>(world, { show: 'overview' })).items, []);
  assert.match((await ended()).join(), /ended after .*UNKNOWN_SERVICE/);
  await wait(60);
  assert.equal((await ended()).length, 1);
});

test('ended problems do not displace the other events', async () => {
  const { world } = await start();
  const { timeline } = world.dispatcher.core;
  timeline.add('warning', 'reload', 'the reload was refused');
  for (let index = 0; index < 5000; index++) timeline.add('warning', 'problem', `ended ${index}`);
  assert.equal((await ask(world, { show: 'events', where: 'kind == "reload"' })).items.length, 1);
});

test('top shows the problems that have ended, and the timeline', async (t) => {
  const { address, dispatcher } = await InProcessDaemon.start(t, []);
  dispatcher.core.timeline.add('warning', 'problem', 'ended after 2 min: 12 failed logins');
  for (const [table, expected] of [
    ['services', /^- .* ago: ended after 2 min: 12 failed logins$/m],
    ['events', /^\S+ +warning +ended after 2 min/m],
  ] as const) {
    const top = trunklineInProcess(t, ['top', table, '--once', '--dispatcher', address]);
    assert.equal(await top.exited, 0, top.err);
    assert.match(top.out, expected);
  }
});
