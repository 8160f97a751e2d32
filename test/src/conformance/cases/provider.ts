import assert from 'node:assert/strict';
import { payload, singleMessage, Type } from 'trunkline/proto/internal';
import { type Case, OTHER, PLAIN, type Scene, WINDOW } from '../scene.js';
import { filling, rich, textOf } from './steps.js';

/** Provides PLAIN with the SDK, subscribes to it, and waits until the handler runs. */
async function provided(scene: Scene) {
  const call = scene.driver.send('provide', { code: PLAIN });
  const watcher = scene.watch(PLAIN, { params: { name: 'ACME' } });
  const { stream, params } = await call.expect('started');
  assert.deepEqual(JSON.parse(String(params)), { name: 'ACME' }, 'the handler received other params');
  const act = (op: string, fields: object = {}) => void scene.driver.send(op, { stream, ...fields });
  const sees = async (...expected: string[]) => {
    for (const one of expected) {
      const seen = textOf(await watcher.next());
      assert.ok(seen === one, `the subscriber saw "${seen.slice(0, 40)}" instead of "${one.slice(0, 40)}"`);
    }
  };
  return { call, watcher, stream, act, sees };
}

/** Provides PLAIN with the SDK, and lets the case play the dispatcher's part for that service. */
async function scripted({ driver, proxy }: Scene) {
  const call = driver.send('provide', { code: PLAIN });
  /** Waits for the offer of a new session. The dispatcher would cancel lines that it has not requested. */
  const offered = async () => {
    await proxy.sent(Type.OFFER);
    proxy.toDispatcher = ({ code }) => code === 0;
  };
  await offered();
  const send = (type: number, line: number, generation: number) => {
    const params = Buffer.from(JSON.stringify({ name: `${line}/${generation}` }));
    const body = type === Type.CANCEL ? undefined : payload.upstream.encode({ params });
    proxy.inject(singleMessage({ type, code: PLAIN, line, generation }, body));
  };
  const sent = (type: number, line: number, generation: number) =>
    proxy.sent(type, (message) => message.code === PLAIN && message.line === line && message.generation === generation);
  /** Expects that the next call of the handler is for this subscription, and has the handler respond. */
  const responds = async (line: number, generation: number) => {
    const { stream, params } = await call.expect('started');
    const { name } = JSON.parse(String(params)) as { name: string };
    assert.equal(name, `${line}/${generation}`, `the handler was started for line/generation ${name}`);
    driver.send('respond', { stream, body: 'first' });
    await sent(Type.RESPONSE, line, generation);
    return stream;
  };
  const open = (line: number, generation: number) => {
    send(Type.REQUEST, line, generation);
    return responds(line, generation);
  };
  /** Shows that the messages so far have neither started nor stopped a handler. */
  const nothingChanged = async () => {
    await open(99, 1);
    call.expectNo('stopped');
  };
  return { call, offered, send, sent, responds, open, nothingChanged };
}

export const providerCases: Case[] = [
  {
    name: 'sends bodies, meta and tombstones, and completes the stream',
    rules: [7, 63, 65, 70],
    async run(scene) {
      const { watcher, act, sees } = await provided(scene);
      act('respond', rich);
      act('respond', { body: '', key: 'gone', removed: true });
      act('end');
      const [first, second] = [await watcher.next(), await watcher.next()];
      assert.ok(typeof first !== 'string' && typeof second !== 'string', 'the subscriber did not get two responses');
      assert.deepEqual({ body: first.text(), key: first.key, tag: first.tag, attrs: { ...first.attrs } }, rich);
      assert.ok(second.removed && second.key === 'gone', 'the second response is not a tombstone');
      await sees('COMPLETED');
    },
  },
  {
    name: 'answers a request with a final response',
    rules: [49, 65],
    async run(scene) {
      scene.driver.send('provide', { code: PLAIN, echo: true });
      const reply = await scene.watch(PLAIN, { params: { name: 'ACME' } }).next();
      assert.ok(typeof reply !== 'string' && reply.final, 'the subscriber did not get a final response');
      assert.ok(reply.isJson, 'the response does not have the JSON flag');
      assert.deepEqual(reply.json(), { name: 'ACME' });
    },
  },
  {
    name: 'reports the failure of a handler',
    rules: [65, 66],
    async run(scene) {
      const { call, act, sees } = await provided(scene);
      act('fail', { code: 'FORBIDDEN' });
      await sees('FORBIDDEN');
      const second = scene.watch(PLAIN, { params: { name: 'EMCA' } });
      const { stream } = await call.expect('started');
      scene.driver.send('respond', { stream, body: 'first' });
      scene.driver.send('fail', { stream });
      assert.deepEqual([textOf(await second.next()), textOf(await second.next())], ['first', 'HANDLER_FAILED']);
    },
  },
  {
    name: 'stops the handler on CANCEL',
    rules: [47, 67],
    async run(scene) {
      const { call, watcher, stream } = await provided(scene);
      await watcher.close();
      await call.eventually('stopped', { stream });
    },
  },
  {
    name: 'ignores a CANCEL for an older generation or an unknown line',
    rules: [67],
    async run(scene) {
      const { send, open, nothingChanged } = await scripted(scene);
      await open(1, 5);
      send(Type.CANCEL, 1, 4);
      send(Type.CANCEL, 2, 5);
      await nothingChanged();
    },
  },
  {
    name: 'starts one handler for a repeated REQUEST',
    rules: [42, 64],
    async run(scene) {
      const { proxy, waits } = scene;
      const { send, open, nothingChanged } = await scripted(scene);
      await open(1, 1);
      const accepted = () => proxy.allSent(Type.ACCEPTED).filter(({ line }) => line === 1).length;
      const before = accepted();
      send(Type.REQUEST, 1, 1);
      await nothingChanged();
      await waits.until('ACCEPTED for the repeated REQUEST', () => accepted() > before);
    },
  },
  {
    name: 'answers a PROBE, and starts a subscription that it does not know',
    rules: [44, 64],
    async run(scene) {
      const { send, sent, responds, nothingChanged } = await scripted(scene);
      send(Type.PROBE, 1, 1);
      await responds(1, 1);
      await sent(Type.PROBE_REPLY, 1, 1);
      send(Type.PROBE, 1, 1);
      await sent(Type.PROBE_REPLY, 1, 1);
      await nothingChanged();
    },
  },
  {
    name: 'follows the newest generation of a line across the wrap-around',
    rules: [63, 64],
    async run(scene) {
      const { call, send, open, nothingChanged } = await scripted(scene);
      const stream = await open(1, 2 ** 32 - 1);
      await open(1, 1);
      await call.eventually('stopped', { stream });
      send(Type.REQUEST, 1, 2 ** 32 - 1);
      await nothingChanged();
    },
  },
  {
    name: 'remembers an ended line until the session ends',
    rules: [18, 69],
    async run(scene) {
      const { driver, proxy } = scene;
      const { call, offered, send, sent, open, nothingChanged } = await scripted(scene);
      const stream = await open(1, 1);
      driver.send('end', { stream });
      await sent(Type.END, 1, 1);
      await call.eventually('stopped', { stream });
      send(Type.REQUEST, 1, 1);
      send(Type.PROBE, 1, 1);
      await nothingChanged();
      proxy.cut();
      await offered();
      await open(1, 1);
    },
  },
  {
    name: 'refuses a code until it has a handler',
    rules: [66, 69],
    async run(scene) {
      await scripted(scene);
      const request = singleMessage({ type: Type.REQUEST, code: OTHER, line: 1, generation: 1 });
      scene.proxy.inject(request);
      const { body } = await scene.proxy.sent(Type.REFUSED, ({ code, line }) => code === OTHER && line === 1);
      assert.equal(payload.refused.decode(body).code, 'NOT_PROVIDED');
      const call = scene.driver.send('provide', { code: OTHER });
      await scene.proxy.sent(Type.OFFER);
      scene.proxy.inject(request);
      await call.expect('started');
    },
  },
  {
    name: 'waits for credit',
    rules: [34, 35, 36, 39],
    async run(scene) {
      const { proxy, waits } = scene;
      const { act, sees } = await provided(scene);
      const { code, line, generation } = await proxy.received(Type.REQUEST);
      proxy.toSdk = ({ type }) => type !== Type.CREDIT;
      for (const body of filling(8)) act('respond', { body });
      await waits.until('the SDK to use its credit', () => proxy.outOfCredit);
      proxy.inject(singleMessage({ type: Type.PROBE, code, line, generation }));
      await proxy.sent(Type.PROBE_REPLY);
      proxy.grantCredit(16 * WINDOW);
      proxy.grantCredit(1);
      await sees(...filling(8));
    },
  },
  {
    name: 'stops its handlers and offers again after a lost session',
    rules: [18, 45, 50],
    async run(scene) {
      const { call, watcher, stream, act, sees } = await provided(scene);
      act('respond', { body: 'before' });
      await sees('before');
      await scene.outage(() => sees('stale'));
      await call.eventually('stopped', { stream });
      const again = await call.expect('started');
      scene.driver.send('respond', { stream: again.stream, body: 'after' });
      await sees('gap', 'live');
      // A second gap precedes an event that the SDK sends after its acceptance.
      const next = textOf(await watcher.next());
      if (next === 'gap') await sees('after');
      else assert.equal(next, 'after');
      call.expectNo('started');
    },
  },
  {
    name: 'withdraws a service without ending its streams',
    rules: [46, 66],
    async run(scene) {
      const { call, stream, act, sees } = await provided(scene);
      act('respond', { body: 'before' });
      await sees('before');
      await scene.driver.cancel(call);
      await scene.proxy.sent(Type.WITHDRAW);
      await call.eventually('stopped', { stream });
      await sees('stale');
    },
  },
  {
    name: 'reports outages and gaps of its source',
    rules: [147, 148],
    feature: 'source',
    async run(scene) {
      const { act, sees } = await provided(scene);
      act('respond', { body: 'before' });
      act('gap');
      act('respond', { body: 'between' });
      act('stale', { reason: 'the feed is down' });
      act('respond', { body: 'after' });
      await sees('before', 'gap', 'between', 'stale', 'gap', 'live', 'after');
    },
  },
  {
    name: 'echoes SYNC',
    rules: [133],
    feature: 'sync',
    async run(scene) {
      await scripted(scene);
      scene.proxy.inject(singleMessage({ type: Type.SYNC, sequence: 2 ** 40 }));
      await scene.proxy.sent(Type.SYNC, ({ sequence }) => sequence === 2 ** 40);
    },
  },
];
