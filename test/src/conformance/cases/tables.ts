import assert from 'node:assert/strict';
import { isDeepStrictEqual } from 'node:util';
import { Flag, payload, singleMessage, Type } from 'trunkline/proto/internal';
import type { Call } from '../driver-process.js';
import { type Case, KEYED, RETAINED, type Scene } from '../scene.js';
import { bytesOf } from '../wire.js';
import { processed, subscribed } from './steps.js';

type Rows = Record<string, string>;

const filter = 'tag == "open"';

/** Starts a stream with these rows, which a second subscriber keeps open. */
async function filled(scene: Scene, rows: Rows) {
  scene.watch(KEYED);
  const upstream = await scene.upstream(KEYED);
  for (const [key, body] of Object.entries(rows)) upstream.respond(body, { key, tag: 'open' });
  upstream.loaded();
  await processed(scene);
  return upstream;
}

/** Waits until the latest report of the table has this status and these rows. */
async function becomes({ waits }: Scene, call: Call, status: string, rows: Rows): Promise<void> {
  await waits.until(`a ${status} table with ${JSON.stringify(rows)}`, () => {
    call.expectNo('error');
    const last = call.events.findLast(({ event }) => event === 'table');
    return last?.status === status && isDeepStrictEqual(last.rows, rows);
  });
}

/** Asserts that the table has had other rows only while it was not live. */
function wasLiveOnlyWith(call: Call, ...allowed: Rows[]): void {
  for (const { status, rows } of call.events) {
    const isRight = status !== 'live' || allowed.some((each) => isDeepStrictEqual(each, rows));
    assert.ok(isRight, `the table was live with ${JSON.stringify(rows)}`);
  }
}

export const removalCases: Case[] = [
  {
    name: 'receives a tombstone for a value that leaves its filter',
    rules: [158, 160],
    feature: 'tables',
    async run(scene) {
      const { call, upstream } = await subscribed(scene, KEYED, { filter, removals: true });
      upstream.respond('one', { key: 'a', tag: 'open' });
      upstream.respond('two', { key: 'b', tag: 'closed' });
      upstream.respond('three', { key: 'a', tag: 'closed' });
      await call.expect('message', { key: 'a', removed: false });
      await call.expect('message', { key: 'a', removed: true, sequence: 3 });
    },
  },
];

export const tableCases: Case[] = [
  {
    name: 'follows the snapshot, changes, tombstones and status of its stream',
    rules: [158, 160, 162],
    feature: 'tables',
    async run(scene) {
      const upstream = await filled(scene, { a: '1', b: '2', c: '3' });
      const call = scene.driver.send('table', { code: KEYED, filter });
      await becomes(scene, call, 'live', { a: '1', b: '2', c: '3' });
      upstream.respond('4', { key: 'a', tag: 'open' });
      upstream.respond('5', { key: 'b', tag: 'closed' });
      upstream.respond(undefined, { key: 'c', removed: true });
      await becomes(scene, call, 'live', { a: '4' });
      upstream.stale('the feed is down');
      await becomes(scene, call, 'stale', { a: '4' });
      upstream.end();
      await call.expect('done');
    },
  },
  {
    name: 'is not live until a snapshot is complete and has no gap',
    rules: [76, 163],
    feature: 'tables',
    async run(scene) {
      await filled(scene, { a: '1', b: '2' });
      const { proxy, driver } = scene;
      // The first snapshot lacks a key and says so. Later ones are whole.
      let isFirst = true;
      proxy.toSdk = (message) => {
        const { type, code, line, flags } = message;
        if (!isFirst) return true;
        if (flags & Flag.SNAPSHOT_END) isFirst = false;
        if (type !== Type.ACCEPTED) return type !== Type.RESPONSE || message.key !== 'a';
        const gap = payload.gap.encode({ reason: 'history', request: payload.accepted.decode(message.body).request });
        return Buffer.concat([bytesOf(message), singleMessage({ type: Type.GAP, code, line }, gap)]);
      };
      const call = driver.send('table', { code: KEYED });
      await scene.waits.until('a live table', () => call.events.some(({ status }) => status === 'live'));
      wasLiveOnlyWith(call, { a: '1', b: '2' });
    },
  },
  {
    name: 'replaces its contents after a gap',
    rules: [148, 158],
    feature: 'tables',
    async run(scene) {
      const upstream = await filled(scene, { a: '1', b: '2' });
      const call = scene.driver.send('table', { code: KEYED });
      await becomes(scene, call, 'live', { a: '1', b: '2' });
      // The proxy drops responses, so it reports the gap as an overflow.
      scene.proxy.toSdk = ({ type, flags, code, line }) =>
        type === Type.GAP
          ? singleMessage({ type, code, line }, payload.gap.encode({ reason: 'overflow' }))
          : type !== Type.RESPONSE || (flags & Flag.SNAPSHOT) !== 0;
      upstream.respond(undefined, { key: 'a', removed: true });
      upstream.gap();
      upstream.respond('2', { key: 'b' });
      upstream.loaded();
      await call.eventually('table', { status: 'stale' });
      await becomes(scene, call, 'live', { b: '2' });
    },
  },
  {
    name: 'keeps its contents while it is disconnected, and replaces them in another epoch',
    rules: [74, 75],
    feature: 'tables',
    async run(scene) {
      await filled(scene, { a: '1', b: '2' });
      const { proxy } = scene;
      const call = scene.driver.send('table', { code: KEYED });
      await becomes(scene, call, 'live', { a: '1', b: '2' });
      await scene.outage(() => becomes(scene, call, 'stale', { a: '1', b: '2' }));
      await scene.restart();
      proxy.refusing = true;
      await filled(scene, { b: '3', c: '4' });
      proxy.refusing = false;
      await becomes(scene, call, 'live', { b: '3', c: '4' });
      wasLiveOnlyWith(call, { a: '1', b: '2' }, { b: '3', c: '4' });
    },
  },
  {
    name: 'is live only while the state is complete, and keeps its contents until then',
    rules: [173, 175],
    feature: 'load',
    async run(scene) {
      const call = scene.driver.send('table', { code: KEYED });
      const first = await scene.upstream(KEYED);
      first.respond('1', { key: 'a' });
      await processed(scene);
      first.respond('2', { key: 'b' });
      first.loaded();
      await becomes(scene, call, 'live', { a: '1', b: '2' });
      // After a gap that the provider does not repair, the dispatcher requests the stream again.
      first.gap();
      const second = await scene.upstream(KEYED);
      second.respond('3', { key: 'b' });
      await becomes(scene, call, 'stale', { a: '1', b: '2' });
      second.respond('4', { key: 'c' });
      second.loaded();
      await becomes(scene, call, 'live', { b: '3', c: '4' });
      wasLiveOnlyWith(call, { a: '1', b: '2' }, { b: '3', c: '4' });
    },
  },
  {
    name: 'fails if the service does not retain its keys, or if the stream completes after a gap',
    rules: [158],
    feature: 'tables',
    async run(scene) {
      const unkeyed = scene.driver.send('table', { code: RETAINED });
      await scene.upstream(RETAINED);
      await unkeyed.expect('error', { code: 'OPTION_INVALID' });
      const upstream = await filled(scene, { a: '1' });
      const call = scene.driver.send('table', { code: KEYED });
      await becomes(scene, call, 'live', { a: '1' });
      upstream.gap();
      upstream.end();
      await call.expect('error', { code: 'SESSION_LOST' });
    },
  },
];
