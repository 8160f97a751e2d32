import assert from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import { silentLog } from '@trunkline/proto/internal';
import { connect } from '@trunkline/publisher';
import type { ServerOptions } from 'ws';
import type { WebSocketServiceDefinition } from '../../../dispatcher/dist/sources/kinds/websocket.js';
import { createContext } from '../../../dispatcher/dist/sources/process/context.js';
import { SourceRunner } from '../../../dispatcher/dist/sources/process/runner.js';
import { SourceStatistics } from '../../../dispatcher/dist/sources/process/source.js';
import { Topic, TopicGroup } from '../../../dispatcher/dist/sources/process/websocket/topic-group.js';
import { InProcessDaemon, quiet } from '../support/in-process-daemon.js';
import { until } from '../support/wait.js';
import { connectClient, definitionOf, figuresOf, observe, stringParams } from './harness.js';
import { dialects, MockFeed } from './mock-feed.js';

const { kraken } = dialects;

/** Runs a feed source in this process, as `trunkline sources` does. Services 1 and 2 read the same channel. */
async function startFeed(t: TestContext, options: object = {}, server: ServerOptions = {}) {
  const feed = await MockFeed.start(t, kraken, server);
  const local = await InProcessDaemon.start(t, [{ code: '1-2', keep: 'last' }]);
  const runner = new SourceRunner(await connect(local.address, quiet), silentLog);
  t.after(() => runner.close());
  const configure = (more: object = {}) => {
    const source = { websocket: feed.url, ...kraken.source, sendEvery: '5ms', dialEvery: '10ms', ...options, ...more };
    const services = [{}, { body: '/t' }].map((part, index) => ({
      code: index + 1,
      params: stringParams('symbol'),
      source: { name: 'feed', ...kraken.service, messages: { ...kraken.service.messages, ...part } },
    }));
    runner.update(definitionOf({ sources: { feed: source }, services }));
  };
  configure();
  const client = await connectClient(t, local.address);
  const watch = (symbol: string, code = 1) => observe(client, code, { symbol });
  const hasTopics = (...topics: string[]) => until(() => `${feed.topics.sort()}` === `${topics}`, `topics: ${topics}`);
  return { feed, client, watch, hasTopics, configure };
}

test('services share a topic, which is unsubscribed after its last stream, and an idle connection closes', async (t) => {
  const { feed, watch, hasTopics } = await startFeed(t, { grace: '0s' });
  const [whole, part, other] = [watch('A'), watch('A', 2), watch('B')];
  await hasTopics('A', 'B');
  await whole.unsubscribe();
  await other.unsubscribe();
  await hasTopics('A');
  feed.update();
  await until(() => part.texts.length === 1, 'the update has arrived');
  assert.deepEqual(part.texts, ['9007199254740993']);
  assert.equal(feed.received.filter((text) => text.includes('"A"')).length, 1);
  await part.unsubscribe();
  await until(() => feed.connections.size === 0, 'the connection is closed');
});

test('a subscriber that returns within the grace period gets the last message without a new subscription', async (t) => {
  const { feed, watch, hasTopics } = await startFeed(t);
  const first = watch('A');
  await hasTopics('A');
  feed.update();
  await until(() => first.texts.length === 1, 'the update has arrived');
  await first.unsubscribe();
  const second = watch('A');
  await until(() => second.texts.length === 1, 'the last message has arrived');
  assert.equal(feed.received.length, 1);
});

test('reconnecting never stops, and subscribers see stale, a gap, and live with the next value', async (t) => {
  let rejections = 0;
  const { feed, watch, hasTopics } = await startFeed(
    t,
    {},
    { verifyClient: (_, done) => done(rejections-- <= 0, 503) },
  );
  const seen = watch('A');
  for (let round = 1; round <= 3; round++) {
    await hasTopics('A');
    rejections = round === 2 ? 3 : 0;
    feed.cut();
    await until(() => seen.gaps === round && feed.dials === round + 1, 'the stream is back');
    await hasTopics('A');
    feed.update();
    await until(() => seen.texts.length === round && seen.state === 'live', 'the update has arrived');
  }
  const closed = 'feed: the source closed the connection (1006)';
  const waiting = 'waiting for the current value';
  assert.deepEqual(seen.reasons, [closed, closed, 'feed: the source answered 503', waiting, closed, waiting]);
});

test('an unsubscribe message that is waiting when the connection is lost is not sent on the next one', () => {
  const context = createContext(silentLog, () => []);
  const group = new TopicGroup(undefined, { context, statistics: new SourceStatistics('feed', context) });
  const topicOf = (name: string) => new Topic(name, 'ticker', {} as WebSocketServiceDefinition, undefined, group);
  const [kept, removed] = [topicOf('A'), topicOf('B')];
  const nextMessage = () => {
    const change = group.nextChange(10, 0);
    return change && `${change.verb} ${change.topics.map(({ name }) => name)}`;
  };
  group.add(kept);
  group.add(removed);
  assert.equal(nextMessage(), 'subscribe A,B');
  group.remove(removed);
  group.lost('the source closed the connection');
  assert.deepEqual([nextMessage(), nextMessage()], ['subscribe A', undefined]);
});

test('Retry-After in a rejected handshake stops further attempts, even after a reload', async (t) => {
  let attempts = 0;
  const { client, watch, configure } = await startFeed(
    t,
    {},
    {
      verifyClient: (_, done) => done(++attempts < 0, 429, '', { 'retry-after': '3600' }),
    },
  );
  const seen = watch('A');
  await until(() => seen.reasons.at(-1) === 'feed: the source answered 429', 'the stream is stale');
  configure({ sendEvery: '6ms' });
  const added = watch('B');
  await until(async () => (await figuresOf(client))[0]?.streams === 2, 'the next figures are reported');
  assert.deepEqual([attempts, seen.state, added.state], [1, 'stale', 'stale']);
});

test('a connection that stays open without any data is replaced', async (t) => {
  const { feed, watch } = await startFeed(t, { silence: '300ms' });
  const seen = watch('A');
  await until(() => feed.dials > 1 && seen.gaps > 0, 'the connection is replaced');
  assert.equal(seen.reasons[0], 'feed: no message for 0.3 s');
});

test('a text ping is sent as it is, also while data arrives', async (t) => {
  const { feed, watch } = await startFeed(t, { silence: '900ms', ping: 'ping' });
  feed.intercept = (text) => text === 'ping';
  const updates = setInterval(() => feed.update(), 20);
  t.after(() => clearInterval(updates));
  watch('A');
  await until(() => feed.received.filter((text) => text === 'ping').length >= 2, 'two pings have arrived');
});

test('a topic that the feed spells differently is stale after topicSilence and counts as unmatched', async (t) => {
  const { feed, client, watch, hasTopics } = await startFeed(t, { topicSilence: '2s' });
  const seen = watch('BTC-USDC');
  await hasTopics('BTC-USDC');
  feed.send(kraken.write(['BTC-USD'])[0]!);
  feed.send('{"channel":"heartbeat"}');
  await until(() => feed.received.filter((text) => text.includes('"subscribe"')).length > 1, 'it is subscribed again');
  await until(async () => (await figuresOf(client))[0]?.unmatched === 1, 'the message is counted');
  assert.deepEqual([seen.state, seen.reasons], ['stale', ['feed: no message for the topic for 2 s']]);
  feed.send(kraken.write(['BTC-USDC'])[0]!);
  await until(() => seen.texts.length === 1, 'the message has arrived');
  assert.deepEqual([seen.gaps, feed.dials], [1, 1]);
});

test('topics are subscribed only after the login is confirmed, and a failed login is reported', async (t) => {
  const { feed, watch, hasTopics } = await startFeed(t, { open: ['login'], ready: { '/event': 'welcome' } });
  feed.intercept = (text, socket) => {
    if (text !== 'login') return false;
    socket.send('{"event":"info"}');
    socket.send(feed.dials === 1 ? '{"success":false,"error":"bad key"}' : '{"event":"welcome"}');
    return true;
  };
  const seen = watch('A');
  await hasTopics('A');
  assert.deepEqual(feed.received.slice(0, -1), ['login', 'login']);
  await until(() => seen.state === 'live', 'the stream is live');
  assert.deepEqual([seen.reasons, seen.gaps], [['feed: the source reported: bad key'], 0]);
});

test("the feed's errors reach subscribers: a refused topic ends, and other errors make waiting topics stale", async (t) => {
  const { feed, watch, hasTopics } = await startFeed(t);
  const [working, refused, waiting] = [watch('A'), watch('B'), watch('C')];
  await hasTopics('A', 'B', 'C');
  feed.send(kraken.write(['A'])[0]!);
  feed.send('{"success":false,"symbol":"B","error":"unknown pair"}');
  feed.send('{"success":false,"error":"bad request"}');
  await until(() => refused.end !== undefined && waiting.reasons.length > 0, 'both errors are reported');
  const again = watch('B');
  await until(() => again.end !== undefined, 'the topic is refused again');
  assert.deepEqual([refused.end, again.end], Array(2).fill('REFUSED: feed: the source reported: unknown pair'));
  assert.deepEqual([working.reasons, waiting.reasons], [[], ['feed: the source reported: bad request']]);
  assert.equal(feed.received.filter((text) => text.includes('"B"')).length, 1);
});

test('topics beyond the last connection are refused, unless an unused topic can make room', async (t) => {
  const { feed, watch, hasTopics } = await startFeed(t, { topicsPerConnection: 2, maxConnections: 2 });
  const [first, , , , excess] = ['A', 'B', 'C', 'D', 'E'].map((symbol) => watch(symbol));
  await hasTopics('A', 'B', 'C', 'D');
  assert.equal(excess!.end, 'LIMIT_EXCEEDED: feed: already subscribed to 4 topics');
  await first!.unsubscribe();
  watch('E');
  await hasTopics('B', 'C', 'D', 'E');
  assert.equal(feed.dials, 2);
});

test('malformed and oversized messages do not stop the source', async (t) => {
  const { feed, watch, hasTopics } = await startFeed(t, { maxBody: '100KiB' });
  const seen = watch('A');
  await hasTopics('A');
  // Node.js encodes any depth, but keeping a number as written takes the source's own encoder.
  const deep = `{"channel":"ticker","data":[{"symbol":"A","t":${'['.repeat(40_000)}1.0${']'.repeat(40_000)}}]}`;
  for (const text of ['pong', 'null', '{"channel":"ticker","data":7}', deep]) feed.send(text);
  feed.update();
  await until(() => seen.texts.at(-1)?.includes('9007199254740993') === true, 'the update has arrived');
  feed.send(' '.repeat(200_000));
  await until(() => feed.dials === 2, 'the connection is replaced');
  assert.deepEqual(seen.reasons, [
    'feed: an item is nested too deeply',
    'feed: no connection (WS_ERR_UNSUPPORTED_MESSAGE_LENGTH)',
  ]);
});

test('a reload keeps the connection of an unchanged source, and reports a gap for a changed one', async (t) => {
  const { feed, watch, hasTopics, configure } = await startFeed(t);
  const seen = watch('A');
  await hasTopics('A');
  configure();
  feed.update();
  await until(() => seen.texts.length === 1, 'the update has arrived');
  assert.deepEqual([feed.dials, seen.gaps], [1, 0]);
  configure({ headers: { 'x-key': 'new' } });
  await until(() => feed.dials === 2 && feed.connections.size === 1 && feed.topics.length === 1, 'it has reconnected');
  feed.update();
  await until(() => seen.texts.length === 2, 'the next update has arrived');
  assert.deepEqual([seen.gaps, seen.end], [1, undefined]);
});

test('one rejected topic does not starve its batch, and is retried on its own', async (t) => {
  const { feed, watch } = await startFeed(t);
  feed.intercept = (text, socket) => {
    if (text.includes('"bad"')) socket.send('{"success":false,"error":"unknown pair"}');
    else setImmediate(() => feed.update());
    return text.includes('"bad"');
  };
  const streams = ['A', 'B', 'bad', 'C', 'D'].map((symbol) => watch(symbol));
  const [bad] = streams.splice(2, 1);
  await until(() => streams.every(({ texts, state }) => texts.length > 0 && state === 'live'), 'the others have data');
  await until(() => feed.received.filter((text) => text.includes('["bad"]')).length >= 2, 'the topic is retried');
  assert.deepEqual([bad!.state, bad!.end], ['stale', undefined]);
});

test('a message that is not JSON is a gap, and several documents in one frame are read', async (t) => {
  const { feed, watch, hasTopics } = await startFeed(t, { headers: { 'Sec-WebSocket-Protocol': 'v1' } });
  const seen = watch('A');
  await hasTopics('A');
  feed.send(kraken.write(['A', 'A']).join('\n'));
  for (const text of ['pong', '{"data":NaN}']) feed.send(text);
  await until(() => seen.gaps > 0, 'the loss is reported');
  assert.deepEqual([seen.texts.length, seen.gaps, [...feed.connections.keys()][0]!.protocol], [2, 1, 'v1']);
});

test('a service that selects nothing in the messages of its topic becomes stale', async (t) => {
  const { feed, watch, hasTopics } = await startFeed(t);
  const seen = watch('ACME');
  await hasTopics('ACME');
  for (let count = 0; count < 5; count++) feed.send('{"symbol":"acme"}');
  await until(() => seen.state === 'stale', 'the stream is stale');
  assert.match(seen.reasons[0]!, /"messages" selects nothing/);
});

test('a new token replaces the connection, with a gap', async (t) => {
  const { feed, watch, hasTopics, configure } = await startFeed(t, { headers: { authorization: 'old' } });
  const seen = watch('A');
  await hasTopics('A');
  configure({ headers: { authorization: 'new' } });
  await until(() => feed.dials === 2 && seen.gaps > 0, 'the source has reconnected');
  const hasUpdate = () => {
    feed.update();
    return seen.texts.length > 0;
  };
  await until(hasUpdate, 'an update arrives');
  assert.deepEqual([feed.dials, seen.gaps], [2, 1]);
});
