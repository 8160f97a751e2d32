import assert from 'node:assert/strict';
import { Flag, payload, singleMessage, Type } from 'trunkline/proto/internal';
import { type Case, OTHER, PLAIN, RETAINED, type Scene } from '../scene.js';
import { processed, respond, subscribed, withAccepted } from './steps.js';

/** Subscribes with the SDK to a stream that a second subscriber keeps open while the SDK is disconnected. */
function subscribedBeside(scene: Scene, code: number, fields: object = {}) {
  scene.watch(code);
  return subscribed(scene, code, fields);
}

export const resumeCases: Case[] = [
  {
    name: 'resumes after its last response',
    rules: [50, 56, 75],
    async run(scene) {
      const { call, upstream } = await subscribedBeside(scene, RETAINED);
      await respond(scene, upstream, 'one', 'two');
      await call.messages('one', 'two');
      await scene.outage(() => respond(scene, upstream, 'three'));
      await call.messages('three');
      await respond(scene, upstream, 'four');
      await call.messages('four');
    },
  },
  {
    name: 'resumes at sequence 0',
    rules: [75],
    async run(scene) {
      const { call, upstream, accepted } = await subscribedBeside(scene, RETAINED);
      // A response on another line shows that the SDK has processed ACCEPTED.
      const other = await subscribed(scene, OTHER);
      await respond(scene, other.upstream, 'marker');
      await other.call.messages('marker');
      await scene.outage(() => respond(scene, upstream, 'one'));
      await call.messages('one');
      const again = scene.proxy.allSent(Type.REQUEST).findLast(({ code }) => code === RETAINED)!;
      const { from, sequence, epoch } = payload.request.decode(again.body).start;
      assert.deepEqual([from, sequence], [payload.StartFrom.AFTER, 0], 'the request does not start AFTER 0');
      const known = payload.accepted.decode(accepted.body).epoch;
      assert.ok(Buffer.from(epoch).equals(known), 'the request does not have the epoch of ACCEPTED');
    },
  },
  {
    name: 'resumes inside a snapshot',
    rules: [48, 75],
    async run(scene) {
      scene.watch(RETAINED);
      const upstream = await scene.upstream(RETAINED);
      await respond(scene, upstream, 'one', 'two', 'three', 'four');
      await processed(scene);
      scene.proxy.toSdk = ({ flags, sequence }) => !(flags & Flag.SNAPSHOT) || sequence <= 2;
      const call = scene.driver.send('subscribe', { code: RETAINED });
      await call.messages('one', 'two');
      scene.proxy.cut();
      await call.messages('three', 'four');
      await call.expect('snapshotEnd');
    },
  },
  {
    name: 'recovers the responses of a lost batch',
    rules: [26, 75],
    async run(scene) {
      const { proxy } = scene;
      const { call, upstream } = await subscribedBeside(scene, RETAINED);
      await respond(scene, upstream, 'one');
      await call.messages('one');
      proxy.loseBatch(({ type }) => type === Type.RESPONSE);
      await respond(scene, upstream, 'two');
      await proxy.received(Type.RESPONSE, ({ sequence }) => sequence === 2);
      proxy.inject(singleMessage({ type: Type.HEARTBEAT }));
      await call.messages('two');
    },
  },
  {
    name: 'reports responses that it missed while disconnected',
    rules: [75, 116],
    async run(scene) {
      const { call, upstream } = await subscribedBeside(scene, PLAIN);
      await respond(scene, upstream, 'one');
      await call.messages('one');
      await scene.outage(async () => {
        await respond(scene, upstream, 'two', 'three');
        await processed(scene);
      });
      await call.expect('gap', { count: 2, reason: 'history' });
      await respond(scene, upstream, 'four');
      await call.messages('four');
    },
  },
  {
    name: 'reports no gap for responses that its filter excludes',
    rules: [112, 113],
    feature: 'position',
    async run(scene) {
      const { call, upstream } = await subscribedBeside(scene, PLAIN, { filter: 'key == "wanted"' });
      upstream.respond('one', { key: 'wanted' });
      await call.messages('one');
      await scene.outage(async () => {
        upstream.respond('two', { key: 'other' });
        await processed(scene);
      });
      await scene.proxy.received(Type.ACCEPTED);
      upstream.respond('three', { key: 'wanted' });
      await call.messages('three');
    },
  },
  {
    name: 'reports a gap and starts over in another epoch',
    rules: [74, 75],
    async run(scene) {
      const { call, upstream } = await subscribed(scene, RETAINED);
      await respond(scene, upstream, 'one', 'two');
      await call.messages('one', 'two');
      await scene.restart();
      await respond(scene, await scene.upstream(RETAINED), 'restarted');
      await call.expect('gap');
      // The gap before a run's first event can take a sequence number.
      const { sequence } = await call.eventually('message', { body: 'restarted' });
      assert.ok(Number(sequence) <= 2, 'the sequence numbers have not started over');
    },
  },
  {
    name: 'reports a gap if its epoch only becomes longer, as with another role filter',
    rules: [75, 161],
    async run(scene) {
      const { call, upstream } = await subscribedBeside(scene, RETAINED);
      await respond(scene, upstream, 'one');
      await call.messages('one');
      scene.proxy.cut();
      scene.proxy.toSdk = withAccepted(({ epoch }) => ({ epoch: Uint8Array.of(...epoch, 1, 2, 3, 4), resumed: false }));
      await scene.proxy.received(Type.ACCEPTED);
      await respond(scene, upstream, 'two');
      await call.expect('gap');
      await call.messages('two');
    },
  },
  {
    name: 'repeats an unanswered request in a new session',
    rules: [56],
    async run(scene) {
      const request = scene.driver.send('request', { code: PLAIN, timeoutMs: 600_000 });
      await scene.proxy.sent(Type.REQUEST);
      await scene.restart();
      (await scene.upstream(PLAIN)).respond('answer', { final: true });
      await request.expect('done', { body: 'answer' });
    },
  },
];
