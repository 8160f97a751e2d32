import assert from 'node:assert/strict';
import { singleMessage, Type } from 'trunkline/proto/internal';
import type { Call } from '../driver-process.js';
import { forwardAll } from '../proxy.js';
import { type Case, QUEUE, type Scene, SMALL_QUEUE, UNKNOWN, WINDOW } from '../scene.js';
import { filling, rich } from './steps.js';

function publish({ driver }: Scene, bodies: readonly string[], code = QUEUE): Call[] {
  return bodies.map((body) => driver.send('publish', { code, body }));
}

/** Expects that the publishes are confirmed in order, and that the queue holds each body once. */
async function storedOnce(scene: Scene, calls: readonly Call[], bodies: readonly string[]): Promise<void> {
  for (const [index, call] of calls.entries()) await call.expect('done', { sequence: index + 1 });
  assert.deepEqual(await scene.stored(), bodies, 'the queue does not hold each message once');
}

const numbers = ({ proxy }: Scene, code: number) =>
  proxy.allSent(Type.PUBLISH).flatMap((message) => (message.code === code ? [message.sequence] : []));

/** Publishes messages that the dispatcher stores, and removes the confirmations. */
async function unconfirmed(scene: Scene, bodies: readonly string[]): Promise<Call[]> {
  scene.proxy.toSdk = ({ type }) => type !== Type.PUBLISHED;
  const calls: Call[] = [];
  for (const body of bodies) {
    calls.push(...publish(scene, [body]));
    await scene.proxy.received(Type.PUBLISHED);
  }
  for (const call of calls) call.expectNo('done');
  return calls;
}

export const publisherCases: Case[] = [
  {
    name: 'numbers the messages of each queue from 1',
    rules: [7, 89, 91],
    async run(scene) {
      await scene.provider.publish(QUEUE, 'from another publisher');
      await scene.driver.send('publish', { code: QUEUE, ...rich }).expect('done', { sequence: 2 });
      const sent = await scene.proxy.sent(Type.PUBLISH);
      assert.deepEqual({ body: sent.text(), key: sent.key, tag: sent.tag, attrs: { ...sent.attrs } }, rich);
      await publish(scene, ['other'], SMALL_QUEUE)[0]!.expect('done', { sequence: 1 });
      await publish(scene, ['next'])[0]!.expect('done', { sequence: 3 });
      assert.deepEqual([numbers(scene, QUEUE), numbers(scene, SMALL_QUEUE)], [[1, 2], [1]]);
    },
  },
  {
    name: 'reports refusals, and continues with new numbers',
    rules: [91, 92],
    async run(scene) {
      const [first, second, third] = publish(scene, ['one', 'two', 'three'], SMALL_QUEUE);
      await first!.expect('done', { sequence: 1 });
      await second!.expect('done', { sequence: 2 });
      await third!.expect('error', { code: 'QUEUE_FULL' });
      await scene.client.queues.purge(SMALL_QUEUE);
      await publish(scene, ['three'], SMALL_QUEUE)[0]!.expect('done');
      assert.deepEqual(numbers(scene, SMALL_QUEUE), [1, 2, 3, 4]);
      await publish(scene, ['lost'], UNKNOWN)[0]!.expect('error', { code: 'UNKNOWN_SERVICE' });
    },
  },
  {
    name: 'resends lost messages before new ones',
    rules: [89, 90],
    async run(scene) {
      scene.proxy.toDispatcher = ({ type }) => type !== Type.PUBLISH;
      const calls = publish(scene, ['one', 'two']);
      await scene.proxy.sent(Type.PUBLISH, ({ sequence }) => sequence === 2);
      await scene.outage(async () => void calls.push(...publish(scene, ['three'])));
      await storedOnce(scene, calls, ['one', 'two', 'three']);
    },
  },
  {
    name: 'stores a message once when its confirmation is lost',
    rules: [90],
    async run(scene) {
      const calls = await unconfirmed(scene, ['one', 'two']);
      scene.proxy.cut();
      await storedOnce(scene, [...calls, ...publish(scene, ['three'])], ['one', 'two', 'three']);
    },
  },
  {
    name: 'stores a message once across a restart of the dispatcher',
    rules: [90],
    dispatcher: { queue: { storage: 'disk' } },
    async run(scene) {
      const calls = await unconfirmed(scene, ['one', 'two']);
      await scene.restart();
      await storedOnce(scene, [...calls, ...publish(scene, ['three'])], ['one', 'two', 'three']);
    },
  },
  {
    name: 'waits for credit',
    rules: [34, 35, 93],
    async run(scene) {
      const { proxy, waits } = scene;
      proxy.toSdk = ({ type }) => type !== Type.CREDIT;
      const calls = publish(scene, filling(8));
      await waits.until('the SDK to use its credit', () => proxy.outOfCredit);
      await calls[0]!.expect('done', { sequence: 1 });
      proxy.grantCredit(16 * WINDOW);
      for (let index = 1; index < calls.length; index++) await calls[index]!.expect('done', { sequence: index + 1 });
    },
  },
  {
    name: 'sends message IDs',
    rules: [140],
    feature: 'ids',
    async run(scene) {
      for (const body of ['original', 'duplicate']) {
        await scene.driver.send('publish', { code: QUEUE, body, messageId: 'order-7' }).expect('done', { sequence: 1 });
      }
      assert.deepEqual(await scene.stored(), ['original']);
    },
  },
  {
    name: 'echoes AGAIN and resends',
    rules: [137],
    feature: 'again',
    async run(scene) {
      const { proxy } = scene;
      proxy.toDispatcher = ({ type }) => type !== Type.PUBLISH;
      const calls = publish(scene, ['one', 'two']);
      const { code, line } = await proxy.sent(Type.PUBLISH, ({ sequence }) => sequence === 2);
      proxy.toDispatcher = ({ type }) => {
        if (type === Type.AGAIN) proxy.toDispatcher = forwardAll;
        return type !== Type.PUBLISH && type !== Type.AGAIN;
      };
      proxy.inject(singleMessage({ type: Type.AGAIN, code, line }));
      await proxy.sent(Type.AGAIN, (echo) => echo.code === code && echo.line === line);
      await storedOnce(scene, calls, ['one', 'two']);
    },
  },
];
