import assert from 'node:assert/strict';
import { encodeMessage, payload, singleMessage, Type } from 'trunkline/proto/internal';
import type { Call } from '../driver-process.js';
import { type Case, PLAIN, QUEUE, type Scene, UNKNOWN } from '../scene.js';
import type { WireMessage } from '../wire.js';
import { filling, rich } from './steps.js';

const group = 'workers';
const settleOf = ({ body }: WireMessage) => payload.settle.decode(body);

/** Fills the queue and consumes it with the SDK. */
async function consuming({ driver, provider }: Scene, bodies: readonly string[], concurrency = 1): Promise<Call> {
  await Promise.all(bodies.map((body) => provider.publish(QUEUE, body)));
  return driver.send('consume', { code: QUEUE, group, window: 8, concurrency });
}

/** Expects a delivery and acknowledges it. */
async function handle({ driver }: Scene, call: Call, fields: Record<string, unknown>): Promise<void> {
  driver.send('ack', { delivery: (await call.expect('delivery', fields)).delivery });
}

/** Waits until the SDK has acknowledged these messages and no others. */
async function acknowledged({ proxy, waits }: Scene, sequences: readonly number[]): Promise<void> {
  const all = () => {
    const ranges = proxy.allSent(Type.ACK).flatMap((ack) => settleOf(ack).ranges);
    const found: number[] = [];
    for (let at = 0; at < ranges.length; at += 2) {
      for (let one = ranges[at]!; one <= ranges[at + 1]! && found.length <= sequences.length; one++) found.push(one);
    }
    return found.sort((left, right) => left - right);
  };
  await waits.until(`ACK for ${sequences.length} messages`, () => all().length >= sequences.length);
  assert.deepEqual(all(), sequences, `the SDK acknowledged ${all()} instead of ${sequences}`);
}

export const consumerCases: Case[] = [
  {
    name: 'delivers bodies and meta, and acknowledges when the handler returns',
    rules: [94, 97, 100],
    async run(scene) {
      const { body, ...meta } = rich;
      await scene.provider.publish(QUEUE, body, meta);
      const call = await consuming(scene, ['two', 'three'], 3);
      const request = payload.request.decode((await scene.proxy.sent(Type.REQUEST)).body);
      assert.deepEqual([request.group, request.window], [group, 8], 'REQUEST does not have the group and window');
      const first = await call.eventually('delivery', { sequence: 1 });
      const expected = { ...rich, deliveries: 1, redelivered: false };
      assert.deepEqual(Object.fromEntries(Object.keys(expected).map((name) => [name, first[name]])), expected);
      await call.eventually('delivery', { sequence: 2 });
      const third = await call.eventually('delivery', { sequence: 3 });
      for (const { delivery } of [third, first]) scene.driver.send('ack', { delivery });
      await acknowledged(scene, [1, 3]);
    },
  },
  {
    name: 'rejects a message when the handler fails',
    rules: [97, 98],
    async run(scene) {
      const call = await consuming(scene, ['one']);
      scene.driver.send('nack', { delivery: (await call.expect('delivery')).delivery });
      await scene.proxy.sent(Type.NACK);
      await handle(scene, call, { body: 'one', deliveries: 2, redelivered: true });
      await acknowledged(scene, [1]);
    },
  },
  {
    name: 'consumes three windows in order',
    rules: [37, 38, 98],
    async run(scene) {
      const bodies = filling(3);
      const call = await consuming(scene, bodies);
      for (const body of bodies) await handle(scene, call, { body });
      const sequences = bodies.map((_, index) => index + 1);
      await acknowledged(scene, sequences);
    },
  },
  {
    name: 'reports a refusal',
    rules: [41],
    async run({ driver }) {
      const call = driver.send('consume', { code: UNKNOWN, group, window: 8, concurrency: 1 });
      await call.expect('error', { code: 'UNKNOWN_SERVICE' });
    },
  },
  {
    name: 'is told that a live service is not a queue',
    rules: [107],
    feature: 'verbs',
    async run({ driver }) {
      const call = driver.send('consume', { code: PLAIN, group, window: 8, concurrency: 1 });
      await call.expect('error', { code: 'OPTION_INVALID' });
    },
  },
  {
    name: 'discards the deliveries of a lost session',
    rules: [18, 56, 103],
    async run(scene) {
      const { driver, proxy } = scene;
      const call = await consuming(scene, ['one', 'two']);
      const { delivery } = await call.expect('delivery', { body: 'one' });
      await proxy.received(Type.RESPONSE, ({ sequence }) => sequence === 2);
      proxy.cut();
      await proxy.received(Type.RESPONSE, ({ sequence }) => sequence === 2);
      await roundTrip(scene);
      driver.send('ack', { delivery });
      await handle(scene, call, { body: 'one', redelivered: true });
      await handle(scene, call, { body: 'two' });
      await acknowledged(scene, [1, 2]);
    },
  },
  {
    name: 'returns its messages to the group when it is cancelled',
    rules: [57, 103],
    async run(scene) {
      const { driver, client, waits } = scene;
      const call = await consuming(scene, ['one', 'two', 'three']);
      await handle(scene, call, { body: 'one' });
      const { delivery } = await call.expect('delivery', { body: 'two' });
      // An SDK may wait for the running handler before it stops the consumer.
      const cancel = driver.send('cancel', { target: call.id });
      await roundTrip(scene);
      driver.send('nack', { delivery });
      await cancel.expect('done');
      const rest: string[] = [];
      client.consume(QUEUE, { group }, (message) => void rest.push(message.text()));
      await waits.until('the messages at another consumer', () => rest.length >= 2);
      assert.deepEqual(rest.sort(), ['three', 'two']);
    },
  },
  {
    name: 'reports which messages its handler has started',
    rules: [108, 109],
    feature: 'recall',
    async run(scene) {
      const { proxy, waits } = scene;
      const call = await consuming(scene, ['one', 'two', 'three']);
      assert.equal(payload.request.decode((await proxy.sent(Type.REQUEST)).body).concurrency, 1);
      await handle(scene, call, { body: 'one' });
      await call.expect('delivery', { body: 'two' });
      const reports = () => [Type.ACK, Type.EXTEND].flatMap((type) => proxy.allSent(type)).map(settleOf);
      await waits.until('a report with begun 2', () => reports().some(({ begun }) => begun === 2));
      for (const { begun, received } of reports()) {
        assert.ok(begun >= 1 && begun <= 2 && received >= begun, `a report has begun ${begun}, received ${received}`);
      }
    },
  },
  {
    name: 'drops recalled messages',
    rules: [110],
    feature: 'recall',
    async run(scene) {
      const { driver, proxy } = scene;
      const call = await consuming(scene, ['one', 'two', 'three', 'four']);
      const { delivery } = await call.expect('delivery', { body: 'one' });
      const { code, line } = await proxy.received(Type.RESPONSE, ({ sequence }) => sequence === 4);
      proxy.inject(singleMessage({ type: Type.RECALL, code, line }, payload.recall.encode({ ranges: [2, 3] })));
      await roundTrip(scene);
      driver.send('ack', { delivery });
      await call.expect('delivery', { body: 'four' });
    },
  },
  {
    name: 'hands back the messages that it has not started when another consumer is idle',
    rules: [165, 166],
    feature: 'handback',
    async run(scene) {
      const call = await consuming(scene, ['one', 'two', 'three']);
      const { delivery } = await call.expect('delivery', { body: 'one' });
      await scene.proxy.received(Type.RESPONSE, ({ sequence }) => sequence === 3);
      const rest: string[] = [];
      scene.client.consume(QUEUE, { group }, (message) => void rest.push(`${message.text()} ${message.deliveries}`));
      await scene.waits.until('the messages at the idle consumer', () => rest.length >= 2);
      assert.deepEqual(rest, ['two 1', 'three 1']);
      scene.driver.send('ack', { delivery });
      await acknowledged(scene, [1]);
    },
  },
  {
    name: 'stops gracefully, and hands its buffered messages back',
    rules: [165, 167],
    feature: 'handback',
    async run(scene) {
      const { driver, proxy } = scene;
      const call = await consuming(scene, ['one', 'two', 'three']);
      const { delivery } = await call.expect('delivery', { body: 'one' });
      await proxy.received(Type.RESPONSE, ({ sequence }) => sequence === 3);
      await roundTrip(scene);
      const stop = driver.send('stop', { target: call.id });
      const { room, open } = payload.flow.decode((await proxy.sent(Type.FLOW)).body);
      assert.deepEqual([room, open], [0, false], 'FLOW does not stop the deliveries');
      const { ranges, handBack, begun } = settleOf(await proxy.sent(Type.EXTEND, (one) => settleOf(one).stop === true));
      assert.deepEqual({ ranges, handBack, begun }, { ranges: [2, 3], handBack: true, begun: 1 });
      await roundTrip(scene);
      assert.deepEqual(
        proxy.allSent(Type.CANCEL).filter(({ code }) => code === QUEUE),
        [],
        'CANCEL came before the ACK',
      );
      driver.send('ack', { delivery });
      await stop.expect('done');
      await acknowledged(scene, [1]);
      await proxy.sent(Type.CANCEL, ({ code }) => code === QUEUE);
    },
  },
  {
    name: 'hands back a message that arrives after it has stopped',
    rules: [167],
    feature: 'handback',
    async run(scene) {
      const { driver, proxy } = scene;
      const call = await consuming(scene, ['one']);
      const { delivery } = await call.expect('delivery', { body: 'one' });
      const { code, line } = await proxy.received(Type.RESPONSE);
      const stop = driver.send('stop', { target: call.id });
      await proxy.sent(Type.FLOW);
      proxy.inject(encodeMessage({ type: Type.RESPONSE, code, line, generation: 1, sequence: 2 }, 'late'));
      const { handBack, stop: isStop } = settleOf(
        await proxy.sent(Type.EXTEND, (one) => settleOf(one).ranges[0] === 2),
      );
      assert.ok(handBack && isStop, 'EXTEND lacks hand_back or stop');
      driver.send('ack', { delivery });
      await stop.expect('done');
      call.expectNo('delivery');
    },
  },
  {
    name: 'requests the queue again after AGAIN',
    rules: [136],
    feature: 'again',
    async run(scene) {
      const { proxy } = scene;
      await consuming(scene, []);
      const { request } = payload.request.decode((await proxy.sent(Type.REQUEST)).body);
      const { code, line } = await proxy.received(Type.ACCEPTED);
      proxy.inject(singleMessage({ type: Type.AGAIN, code, line }, payload.again.encode({ request })));
      assert.equal(payload.request.decode((await proxy.sent(Type.REQUEST)).body).group, group);
      assert.equal(proxy.sessions, 1, 'the SDK began another session');
    },
  },
];

/** Waits until the SDK has processed all commands and batches that were sent to it so far. */
async function roundTrip({ driver }: Scene): Promise<void> {
  await driver.send('consume', { code: UNKNOWN, group, window: 1, concurrency: 1 }).expect('error');
}
