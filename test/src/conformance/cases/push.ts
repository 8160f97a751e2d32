import assert from 'node:assert/strict';
import { Type } from 'trunkline/proto/internal';
import { type Case, PLAIN, PUSHED, type Scene } from '../scene.js';
import { rich } from './steps.js';

const push = ({ driver }: Scene, body: string, code = PUSHED) => driver.send('push', { code, body });

export const pushCases: Case[] = [
  {
    name: 'sends params and metadata, and reports the result',
    rules: [231],
    feature: 'push',
    async run(scene) {
      const event = { code: PUSHED, params: '{"user": "ada"}', ...rich };
      await scene.driver.send('push', event).expect('done', { sequence: 1, subscribed: false });
      const seen = await scene.watch(PUSHED, { params: { user: 'ada' } }).next();
      assert.ok(typeof seen !== 'string');
      assert.deepEqual({ body: seen.text(), key: seen.key, tag: seen.tag, attrs: { ...seen.attrs } }, rich);
      await scene.driver.send('push', event).expect('done', { sequence: 2, subscribed: true });
    },
  },
  {
    name: 'keeps the order of concurrent pushes around a refusal',
    rules: [231],
    feature: 'push',
    async run(scene) {
      const [first, refused, second] = [push(scene, 'one'), push(scene, 'lost', PLAIN), push(scene, 'two')];
      await first.expect('done', { sequence: 1 });
      await refused.expect('error', { code: 'REQUEST_INVALID' });
      await second.expect('done', { sequence: 2 });
    },
  },
  {
    name: 'does not resend an event whose answer is lost',
    rules: [231],
    feature: 'push',
    async run(scene) {
      scene.proxy.toSdk = ({ type }) => type !== Type.PUSHED;
      const unanswered = push(scene, 'one');
      await scene.proxy.received(Type.PUSHED);
      scene.proxy.cut();
      await unanswered.expect('error', { code: 'DISCONNECTED' });
      await push(scene, 'two').expect('done', { sequence: 2 });
    },
  },
];
