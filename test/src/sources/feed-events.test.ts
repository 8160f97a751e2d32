// A feed that has `"keep": "last"` only by default may send events, and so has their gaps.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { CENTRE, CODE, EDGE, observe } from '../support/topologies.js';
import { FEEDS, FeedSystem } from './feed-system.js';

const gapsIn = (lines: string[]) => lines.filter((line) => line.startsWith('gap')).length;

for (const address of [CENTRE, EDGE]) {
  const where = address === EDGE ? 'behind an edge' : 'on one dispatcher';

  test(`a restart of the dispatcher is a gap for the subscriber of a quiet feed ${where}`, async () => {
    for (const [options, isGap] of [
      [{}, true],
      [{ loadWait: '0s' }, true],
      [{ keep: 'last' }, false],
    ] as const) {
      const feed = await FeedSystem.start(options);
      const lines = observe(feed.client(address).subscribe(CODE));
      await feed.advance(1000);
      await feed.restartDispatcher();
      await feed.send('2');
      // An edge reports every new epoch of its upstream dispatcher.
      if (isGap || address === CENTRE) assert.equal(gapsIn(lines.slice(0, lines.indexOf('2'))) > 0, isGap, `${lines}`);
      assert.deepEqual(
        lines.filter((line) => line === '2'),
        ['2'],
      );
    }
  });

  test(`a restart of the runner is a gap for the subscriber of a quiet feed ${where}`, async () => {
    for (const options of [
      { loadWait: '0s' },
      { keep: 'none' },
      ...Object.values(FEEDS).map((source) => ({ source })),
    ]) {
      const feed = await FeedSystem.start(options);
      const subscription = feed.client(address).subscribe(CODE);
      const lines = observe(subscription);
      await feed.advance(15_000);
      await feed.restartRunner();
      assert.deepEqual([gapsIn(lines) > 0, subscription.state], [true, 'live'], `${lines}`);
    }
  });

  test(`the events of a feed that "latest" replaces are a gap ${where}`, async () => {
    for (const [options, gaps] of [
      [{}, 1],
      [{ keep: 'last' }, 0],
    ] as const) {
      const feed = await FeedSystem.start(options);
      const lines = observe(feed.client(address).subscribe(CODE, { return: 'latest', rate: 1 }));
      await feed.advance(1000);
      for (const body of ['1', '2', '3']) await feed.send(body);
      await feed.advance(2000);
      assert.deepEqual([lines.includes('2'), lines.at(-1), gapsIn(lines)], [false, '3', gaps], `${lines}`);
    }
  });

  test(`a subscriber that resumes across replaced events of a feed gets a gap ${where}`, async () => {
    for (const [options, gaps] of [
      [{}, 1],
      [{ keep: 'last' }, 0],
    ] as const) {
      const feed = await FeedSystem.start(options);
      const first = feed.client(address).subscribe(CODE, {}, () => {});
      await feed.advance(1000);
      await feed.send('1');
      const start = { after: first.sequence, epoch: first.epoch };
      for (const body of ['2', '3']) await feed.send(body);
      const lines = observe(feed.client(address).subscribe(CODE, { start }));
      await feed.advance(100);
      assert.deepEqual([lines.includes('3'), gapsIn(lines)], [true, gaps], `${lines}`);
    }
  });
}

for (const [name, source] of Object.entries(FEEDS)) {
  for (const address of [CENTRE, EDGE]) {
    test(`a quiet feed from ${name} is live after a gap, without its earlier response, at ${address}`, async () => {
      for (const interrupt of ['reconnect', 'restartRunner', 'restartDispatcher'] as const) {
        const feed = await FeedSystem.start({ source });
        const first = feed.client(address).subscribe(CODE);
        const lines = observe(first);
        await feed.advance(5000);
        await feed.send('1');
        lines.length = 0;
        await feed[interrupt]();
        assert.deepEqual([first.state, gapsIn(lines) > 0], ['live', true], `${interrupt}: ${lines}`);
        const late = observe(feed.client(address).subscribe(CODE));
        await feed.advance(100);
        assert.deepEqual([late.includes('live'), late.includes('1')], [true, false], `${interrupt}: ${late}`);
      }
    });
  }
}

test('a subscriber of a feed that started live gets the response that it has missed before it is live again', async () => {
  const feed = await FeedSystem.start({});
  feed.client(EDGE).subscribe(CODE, {}, () => {});
  await feed.advance(1000);
  const lines = observe(feed.client(EDGE).subscribe(CODE, { start: 'live' }));
  await feed.advance(1000);
  await feed.send('1');
  feed.system.network.links(EDGE)[1]!.cut();
  for (const body of ['2', '3']) await feed.send(body);
  lines.length = 0;
  feed.system.network.restore(EDGE);
  await feed.advance(10_000);
  assert.deepEqual(
    lines.filter((line) => !line.startsWith('stale')),
    ['gap 1 history', '3', 'live'],
  );
});

for (const [remedy, options, terms] of [
  ['"keep": "none"', { keep: 'none' }, {}],
  ['default options', {}, {}],
  ['a ring', { keep: { ring: 1 } }, {}],
  ['the policy disconnect', {}, { overflow: 'disconnect' }],
  ['a live start', {}, { start: 'live' }],
] as const) {
  test(`the keyed events that a reconnect loses are a gap with ${remedy}`, async () => {
    const source = { ...FEEDS['a WebSocket'], messages: { key: '/van', body: '/n' } };
    const feed = await FeedSystem.start({ source, ...options });
    feed.client(EDGE).subscribe(CODE, {}, () => {});
    await feed.advance(1000);
    const lines = observe(feed.client(EDGE).subscribe(CODE, terms));
    await feed.advance(1000);
    await feed.send('{"van":"a","n":1}');
    await feed.advance(1000);
    feed.system.network.links(EDGE)[1]!.cut();
    for (const n of [2, 3]) await feed.send(`{"van":"a","n":${n}}`);
    feed.system.network.restore(EDGE);
    await feed.advance(10_000);
    assert.deepEqual([lines.includes('2'), gapsIn(lines)], [false, 1], `${lines}`);
  });
}
