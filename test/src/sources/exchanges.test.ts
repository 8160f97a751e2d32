import assert from 'node:assert/strict';
import { test } from 'node:test';
import { until } from '../support/wait.js';
import { connectClient, figuresOf, observe, startSources, stringParams } from './harness.js';
import { dialects, MockFeed } from './mock-feed.js';

const PATIENCE = 120_000;

test('3,000 subscribers on 1,500 topics use two connections and break no limit of three exchanges', async (t) => {
  const exchanges = await Promise.all(
    Object.entries(dialects).map(async ([name, dialect], index) => {
      const feed = await MockFeed.start(t, dialect);
      feed.maxPerSecond = 5;
      // Every ping demands a pong, which counts against the limit.
      const pings = setInterval(() => void [...feed.connections.keys()].map((socket) => socket.ping()), 1000);
      t.after(() => clearInterval(pings));
      return { name, dialect, feed, code: index + 1 };
    }),
  );
  const { local, client } = await startSources(
    t,
    Object.fromEntries(
      exchanges.map(({ name, dialect, feed }) => [name, { websocket: feed.url, dialEvery: '1s', ...dialect.source }]),
    ),
    exchanges.map(({ name, dialect, code }) => ({
      code,
      params: stringParams('symbol'),
      source: { name, ...dialect.service },
    })),
  );
  const clients = [client, await connectClient(t, local.address)];
  const symbols = Array.from({ length: 1500 }, (_, index) => `s${index}x`);
  const streams = exchanges.flatMap(({ code }) =>
    clients.flatMap((each) => symbols.map((symbol) => ({ symbol, seen: observe(each, code, { symbol }) }))),
  );
  await until(() => exchanges.every(({ feed }) => feed.topics.length === 1500), 'all topics are subscribed', PATIENCE);
  for (const { feed } of exchanges) feed.update();
  await until(() => streams.every(({ seen }) => seen.texts.length > 0), 'all subscribers have an update', PATIENCE);
  for (const { symbol, seen } of streams) {
    assert.equal(seen.texts.length, 1);
    assert.ok(seen.texts[0]!.includes(symbol) && seen.texts[0]!.includes('9007199254740993'), seen.texts[0]);
  }
  const hasFigures = async () =>
    (await figuresOf(client)).every((one) => one.connections === 2 && one.streams === 1500);
  await until(hasFigures, 'the figures show two connections');
  for (const { name, feed } of exchanges) {
    const sizes = [...feed.connections.values()].map(({ size }) => size);
    t.diagnostic(
      `${name}: ${feed.dials} connections with ${sizes.join(' and ')} topics, ${feed.received.length} messages, ${feed.violations.length} violations`,
    );
    assert.deepEqual([feed.dials, sizes, feed.violations], [2, [1000, 500], []]);
  }
});
