import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { encodeMessage, Flag, HEADER_BYTES, OFFSET, payload, singleMessage, Type } from 'trunkline/proto/internal';
import { type Case, OTHER, PLAIN, RETAINED, START_MS, UNKNOWN, WINDOW } from '../scene.js';
import { bytesOf, type WireMessage } from '../wire.js';
import { filling, processed, respond, rich, subscribed, textOf } from './steps.js';

const paramsFixtures = JSON.parse(
  readFileSync(new URL('../../../../proto/fixtures/params.json', import.meta.url), 'utf8'),
) as { name: string; json: string; canonical?: string }[];

const requestOf = ({ body }: WireMessage) => payload.request.decode(body);
const paramsOf = (request: WireMessage) => Buffer.from(requestOf(request).params).toString();
/** Longer than any case. */
const timeoutMs = 600_000;

export const subscriberCases: Case[] = [
  {
    name: 'delivers bodies, meta and tombstones until the stream completes',
    rules: [3, 49, 60],
    async run(scene) {
      const { call, upstream } = await subscribed(scene, PLAIN);
      const { body, ...meta } = rich;
      const large = 'x'.repeat(300_000);
      upstream.respond(body, meta);
      upstream.respond(undefined, { key: 'gone', removed: true });
      await respond(scene, upstream, large);
      upstream.end();
      await call.expect('message', { ...rich, sequence: 1, snapshot: false, removed: false });
      await call.expect('message', { body: '', key: 'gone', tag: '', attrs: {}, sequence: 2, removed: true });
      await call.messages(large);
      await call.expect('done');
    },
  },
  {
    name: 'reads a connection that delivers single bytes',
    rules: [11, 83],
    connect: false,
    async run(scene) {
      scene.proxy.splitting = true;
      await scene.connect().expect('done', {}, START_MS);
      const { call, upstream } = await subscribed(scene, PLAIN);
      const bodies = ['short', 'long'.repeat(100), 'last'];
      await respond(scene, upstream, ...bodies);
      await call.messages(...bodies);
    },
  },
  {
    name: 'skips header extensions, unknown flags and unknown payload fields',
    rules: [2, 4],
    async run(scene) {
      const unknownField = Uint8Array.of(0xfa, 0x07, 2, 1, 2);
      scene.proxy.toSdk = (message) => {
        const bytes = bytesOf(message);
        const tail = message.type === Type.ACCEPTED ? [unknownField] : [];
        const head = bytes.subarray(0, HEADER_BYTES);
        const extended = Buffer.concat([head, Buffer.alloc(8, 0xff), bytes.subarray(HEADER_BYTES), ...tail]);
        extended.writeUInt32LE(extended.length, OFFSET.length);
        extended[OFFSET.words] = 10;
        extended[OFFSET.flags] = message.flags | Flag.ID;
        return extended;
      };
      const { call, upstream } = await subscribed(scene, PLAIN);
      upstream.respond('body', { key: 'key' });
      await call.expect('message', { body: 'body', key: 'key' });
    },
  },
  {
    name: 'drops a malformed batch whole and keeps its session',
    rules: [10, 14, 23, 25],
    async run(scene) {
      const { proxy } = scene;
      const { call, upstream, accepted } = await subscribed(scene, PLAIN);
      const { code, line, generation } = accepted;
      const valid = encodeMessage({ type: Type.RESPONSE, code, line, generation, sequence: 1 }, 'dropped');
      proxy.inject(valid, valid.slice().fill(1, OFFSET.reserved, HEADER_BYTES));
      proxy.inject(valid, valid.subarray(0, -1));
      proxy.inject(singleMessage({ type: Type.OFFER }));
      proxy.inject(bytesOf(await proxy.received(Type.WELCOME)));
      proxy.inject(singleMessage({ type: Type.HEARTBEAT }));
      await respond(scene, upstream, 'kept');
      await call.messages('kept');
      assert.equal(proxy.sessions, 1, 'the SDK began another session');
    },
  },
  {
    name: 'encodes params canonically',
    rules: [78, 79, 80],
    async run({ driver, proxy }) {
      for (const { name, json, canonical } of paramsFixtures) {
        if (canonical === undefined) continue;
        const call = driver.send('subscribe', { code: PLAIN, params: json });
        const sent = paramsOf(await proxy.sent(Type.REQUEST));
        assert.equal(sent, canonical, `the params of the fixture "${name}" are ${sent}, not ${canonical}`);
        await driver.cancel(call);
      }
      driver.send('subscribe', { code: PLAIN });
      assert.equal(paramsOf(await proxy.sent(Type.REQUEST)), '', 'absent params are not empty');
    },
  },
  {
    name: 'rejects invalid params without sending them',
    rules: [81],
    async run({ driver, proxy }) {
      for (const { json, canonical } of paramsFixtures) {
        if (canonical !== undefined) continue;
        await driver.send('subscribe', { code: PLAIN, params: json }).expect('error', { code: 'PARAMS_INVALID' });
      }
      assert.equal(proxy.allSent(Type.REQUEST).length, 0, 'the SDK sent invalid params');
    },
  },
  {
    name: 'shares an upstream subscription with the TypeScript SDK',
    rules: [40, 41],
    async run(scene) {
      const other = scene.watch(PLAIN, { params: { depth: 10, symbol: 'Ä' } });
      const { call, upstream } = await subscribed(scene, PLAIN, { params: '{"symbol": "\\u00c4", "depth": 10.0}' });
      assert.equal(scene.provider.subscriptions, 1, 'equal params opened two upstream subscriptions');
      await respond(scene, upstream, 'shared');
      await call.messages('shared');
      assert.equal(textOf(await other.next()), 'shared');
    },
  },
  {
    name: 'separates the snapshot from live responses',
    rules: [48, 76],
    async run(scene) {
      const { driver, proxy } = scene;
      scene.watch(RETAINED);
      const upstream = await scene.upstream(RETAINED);
      await respond(scene, upstream, 'first', 'second');
      await processed(scene);
      const kept = driver.send('subscribe', { code: RETAINED });
      await kept.expect('message', { body: 'first', snapshot: true });
      await kept.expect('message', { body: 'second', snapshot: true });
      await kept.expect('snapshotEnd');
      const live = driver.send('subscribe', { code: RETAINED, start: 'live' });
      for (const _ of [kept, live]) await proxy.received(Type.ACCEPTED);
      await respond(scene, upstream, 'third');
      for (const call of [kept, live]) await call.expect('message', { body: 'third', snapshot: false });
    },
  },
  {
    name: 'keeps two requests on one line apart',
    rules: [58, 73],
    async run(scene) {
      const { call: first, upstream } = await subscribed(scene, RETAINED);
      await respond(scene, upstream, 'one');
      await first.messages('one');
      const second = scene.driver.send('subscribe', { code: RETAINED });
      await second.expect('message', { body: 'one', snapshot: true });
      await respond(scene, upstream, 'two');
      for (const call of [first, second]) await call.messages('two');
      await scene.driver.cancel(first);
      await respond(scene, upstream, 'three');
      await second.messages('three');
      first.expectNo('message');
    },
  },
  {
    name: 'sends CANCEL, and returns credit for responses that arrive afterwards',
    rules: [37, 47, 57],
    async run(scene) {
      const { driver, proxy, waits } = scene;
      const { call, upstream, accepted } = await subscribed(scene, PLAIN);
      await driver.cancel(call);
      await waits.until('the end of the upstream subscription', () => upstream.over);
      const { code, line, generation } = accepted;
      for (const [index, body] of filling(1).entries()) {
        proxy.inject(encodeMessage({ type: Type.RESPONSE, code, line, generation, sequence: index + 1 }, body));
      }
      await proxy.sent(Type.CREDIT, ({ body }) => payload.credit.decode(body).limit >= 1.5 * WINDOW);
      call.expectNo('message');
    },
  },
  {
    name: 'grants credit over three windows',
    rules: [37, 38],
    async run(scene) {
      const { call, upstream } = await subscribed(scene, PLAIN);
      await respond(scene, upstream, ...filling(3));
      await call.messages(...filling(3));
    },
  },
  {
    name: 'limits an unread subscription and reports the overflow in order',
    rules: [38, 59],
    dispatcher: { session: { outbox: WINDOW } },
    async run(scene) {
      const { call, upstream } = await subscribed(scene, PLAIN, { paused: true });
      const bodies = filling(32);
      await respond(scene, upstream, ...bodies);
      await processed(scene);
      scene.driver.send('resume', { target: call.id });
      await scene.waits.until('the last response', () => call.events.some(({ body }) => body === bodies.at(-1)));
      assert.ok(
        call.events.some(({ event }) => event === 'gap'),
        'no gap was reported for 32 unread windows',
      );
      let next = 1;
      for (const { event, count, sequence } of call.events) {
        if (event === 'gap') next += Number(count);
        if (event === 'message') assert.equal(sequence, next++, 'the gaps do not match the missing responses');
      }
    },
  },
  {
    name: 'answers a request beside an unread subscription',
    rules: [123, 124],
    feature: 'flow',
    async run(scene) {
      const { call, upstream } = await subscribed(scene, PLAIN, { paused: true });
      await respond(scene, upstream, ...filling(4));
      const request = scene.driver.send('request', { code: OTHER, timeoutMs });
      const answering = await scene.upstream(OTHER);
      await scene.waits.until('credit for the provider', () => answering.respond('answer', { final: true }));
      await request.expect('done', { body: 'answer' });
      scene.driver.send('resume', { target: call.id });
      await call.messages(...filling(4));
    },
  },
  {
    name: 'follows a slow request to its own line',
    rules: [58, 125],
    feature: 'flow',
    async run(scene) {
      const { call: slow, upstream } = await subscribed(scene, PLAIN, { paused: true });
      const fast = scene.driver.send('subscribe', { code: PLAIN });
      await scene.proxy.received(Type.ACCEPTED);
      await respond(scene, upstream, ...filling(4));
      await fast.messages(...filling(4));
      scene.driver.send('resume', { target: slow.id });
      await respond(scene, upstream, 'last');
      await slow.messages(...filling(4), 'last');
      await fast.messages('last');
    },
  },
  {
    name: 'reports stale, live and gaps in order with the responses',
    rules: [46, 59, 148],
    async run(scene) {
      const { call, upstream } = await subscribed(scene, PLAIN);
      upstream.respond('before');
      upstream.gap();
      upstream.respond('between');
      upstream.stale('the feed is down');
      upstream.respond('after');
      await call.messages('before');
      await call.expect('gap', { count: 0, reason: 'source' });
      await call.messages('between');
      await call.expect('status', { state: 'stale' });
      await call.expect('gap', { count: 0, reason: 'source' });
      await call.expect('status', { state: 'live' });
      await call.messages('after');
    },
  },
  {
    name: 'does not report a stream as live that is stale when it joins',
    rules: [149, 162],
    async run(scene) {
      const other = scene.watch(PLAIN);
      const upstream = await scene.upstream(PLAIN);
      upstream.stale('the feed is down');
      assert.equal(await other.next(), 'stale');
      const call = scene.driver.send('subscribe', { code: PLAIN });
      await call.eventually('status', { state: 'stale' });
      assert.ok(!call.events.some(({ state }) => state === 'live'), 'the subscription was live');
    },
  },
  {
    name: 'reports refusals with their codes',
    rules: [41, 66],
    async run({ driver }) {
      await driver.send('subscribe', { code: UNKNOWN }).expect('error', { code: 'UNKNOWN_SERVICE' });
      await driver.send('subscribe', { code: PLAIN, filter: 'key ==' }).expect('error', { code: 'FILTER_INVALID' });
      await driver.send('request', { code: UNKNOWN, timeoutMs }).expect('error', { code: 'UNKNOWN_SERVICE' });
    },
  },
  {
    name: 'treats an unknown end code as a failure',
    rules: [62],
    async run(scene) {
      const { call, accepted } = await subscribed(scene, PLAIN);
      const { code, line, generation } = accepted;
      const end = payload.end.encode({ code: 'completed' });
      scene.proxy.inject(singleMessage({ type: Type.END, code, line, generation }, end));
      await call.expect('error');
    },
  },
  {
    name: 'ends a stream at its final response',
    rules: [49, 61],
    async run(scene) {
      scene.proxy.toSdk = ({ type }) => type !== Type.END;
      const { call, upstream } = await subscribed(scene, PLAIN);
      upstream.respond('last', { final: true });
      await call.messages('last');
      await call.expect('done');
    },
  },
  {
    name: 'keeps a request waiting after a NOTICE',
    rules: [54, 105],
    feature: 'notice',
    async run(scene) {
      const request = scene.driver.send('request', { code: PLAIN, timeoutMs });
      await scene.proxy.received(Type.NOTICE);
      (await scene.upstream(PLAIN)).respond('answer', { final: true });
      await request.expect('done', { body: 'answer' });
    },
  },
  {
    name: 'cancels a request that times out',
    rules: [54, 57],
    async run({ driver, proxy }) {
      await driver.send('request', { code: PLAIN, timeoutMs: 500 }).expect('error', { code: 'TIMEOUT' });
      const { request } = requestOf(await proxy.sent(Type.REQUEST));
      await proxy.sent(Type.CANCEL, ({ body }) => payload.cancel.decode(body).request === request);
    },
  },
  {
    name: 'fails its subscriptions after a BYE that is not retryable',
    rules: [32],
    async run(scene) {
      const { driver, proxy } = scene;
      const { call } = await subscribed(scene, PLAIN);
      proxy.inject(singleMessage({ type: Type.BYE }, payload.bye.encode({ code: 'KICKED' })));
      await call.expect('error', { code: 'KICKED' });
      await driver.send('request', { code: PLAIN, timeoutMs }).expect('error');
      assert.equal(proxy.sessions, 1, 'the SDK reconnected');
    },
  },
];
