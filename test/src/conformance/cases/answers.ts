import assert from 'node:assert/strict';
import { encodeMessage, Flag, payload, singleMessage, Type } from 'trunkline/proto/internal';
import { CACHED, type Case, PLAIN, type Scene } from '../scene.js';
import { respond, subscribed } from './steps.js';

/** Longer than any case. */
const timeoutMs = 600_000;

/** One message of a scripted stream, as a function of the stream's header fields. */
type Step = (route: { code: number; line: number; generation: number }) => Uint8Array;

const response =
  (sequence: number, body: string, flags = 0): Step =>
  (route) =>
    encodeMessage({ type: Type.RESPONSE, ...route, sequence, flags }, body);
const gap =
  (sequence: number, reason: string): Step =>
  (route) =>
    singleMessage(
      { type: Type.GAP, ...route },
      payload.gap.encode({ count: 1, first: sequence, last: sequence, reason }),
    );
const restart: Step = (route) =>
  singleMessage({ type: Type.STATUS, ...route }, payload.status.encode({ state: 'live', restart: true }));
const end: Step = (route) => singleMessage({ type: Type.END, ...route }, payload.end.encode({ code: 'COMPLETED' }));
const hiddenEnd: Step = (route) =>
  singleMessage({ type: Type.END, ...route }, payload.end.encode({ code: 'COMPLETED', hidden: true }));

/** Returns a function that answers the SDK's next request for PLAIN in the dispatcher's name. */
function scripted({ proxy }: Scene) {
  proxy.toDispatcher = ({ code }) => code !== PLAIN;
  let line = 0;
  return async (fields: Partial<payload.Accepted>, ...steps: Step[]) => {
    const { request } = payload.request.decode((await proxy.sent(Type.REQUEST)).body);
    const route = { code: PLAIN, line: ++line, generation: 1 };
    const accepted = payload.accepted.encode({ request, epoch: Uint8Array.of(line), status: 'live', ...fields });
    proxy.inject(singleMessage({ type: Type.ACCEPTED, ...route }, accepted), ...steps.map((step) => step(route)));
  };
}

export const answerCases: Case[] = [
  {
    name: 'receives the whole answer when it joins midway or finds it cached',
    rules: [153],
    feature: 'answers',
    async run(scene) {
      const { call: first, upstream } = await subscribed(scene, CACHED);
      await respond(scene, upstream, 'one');
      await first.messages('one');
      const late = scene.driver.send('subscribe', { code: CACHED, start: 'live' });
      await late.messages('one');
      await respond(scene, upstream, 'two');
      upstream.end();
      for (const call of [first, late]) {
        await call.messages('two');
        await call.expect('done');
      }
      const cached = scene.driver.send('subscribe', { code: CACHED });
      await cached.messages('one', 'two');
      await cached.expect('done');
    },
  },
  {
    name: 'fails an answer that lacks responses',
    rules: [154, 155],
    feature: 'answers',
    async run(scene) {
      const accept = scripted(scene);
      const outcomes: [Partial<payload.Accepted>, Step[], string | undefined][] = [
        [{ answer: true }, [gap(1, 'source'), end], 'SESSION_LOST'],
        [{ answer: true }, [gap(1, 'overflow'), end], 'SLOW_CONSUMER'],
        [{ answer: true, partial: true }, [end], 'SESSION_LOST'],
        [{}, [gap(1, 'overflow'), end], undefined],
      ];
      for (const [fields, steps, code] of outcomes) {
        const call = scene.driver.send('subscribe', { code: PLAIN });
        await accept(fields, ...steps);
        await call.expect('gap');
        await (code === undefined ? call.expect('done') : call.expect('error', { code }));
      }
      const call = scene.driver.send('subscribe', { code: PLAIN });
      await accept({ answer: true }, gap(1, 'overflow'), response(2, 'last', Flag.FINAL));
      await call.expect('gap');
      await call.messages('last');
      await call.expect('error', { code: 'SLOW_CONSUMER' });
    },
  },
  {
    name: 'returns the last response of a call, or fails if it may have been lost',
    rules: [154, 156],
    feature: 'answers',
    async run(scene) {
      const accept = scripted(scene);
      const outcomes: [Step[], { body: string } | { code: string }][] = [
        [[response(1, 'progress'), response(2, 'result')], { body: 'result' }],
        [[response(1, 'progress'), gap(2, 'overflow'), response(3, 'result')], { body: 'result' }],
        [[response(2, 'result'), response(1, 'delayed')], { body: 'result' }],
        [[response(1, 'result'), response(2, '', Flag.REMOVED)], { body: 'result' }],
        [[response(1, '', Flag.REMOVED)], { body: '' }],
        [[response(1, 'progress'), gap(2, 'overflow')], { code: 'SLOW_CONSUMER' }],
        [[response(1, 'progress'), gap(2, 'source')], { code: 'SESSION_LOST' }],
        [[response(1, 'progress'), restart], { code: 'SESSION_LOST' }],
      ];
      for (const [steps, outcome] of outcomes) {
        const call = scene.driver.send('request', { code: PLAIN, timeoutMs });
        await accept({ late: true }, ...steps, end);
        await call.expect('body' in outcome ? 'done' : 'error', outcome);
      }
    },
  },
  {
    name: 'repeats a call that joined after the last response',
    rules: [154, 156],
    feature: 'answers',
    async run(scene) {
      const accept = scripted(scene);
      const call = scene.driver.send('request', { code: PLAIN, timeoutMs });
      await accept({ partial: true }, end);
      await accept({}, response(1, 'result'), end);
      await call.expect('done', { body: 'result' });
    },
  },
  {
    name: 'fails a call whose last response a filter has withheld',
    rules: [156],
    feature: 'detach',
    async run(scene) {
      const accept = scripted(scene);
      const call = scene.driver.send('request', { code: PLAIN, timeoutMs });
      await accept({}, response(1, 'progress'), hiddenEnd);
      await call.expect('error', { code: 'FORBIDDEN' });
    },
  },
  {
    name: 'detaches a call that times out before it cancels the request',
    rules: [183],
    feature: 'detach',
    async run({ driver, proxy }) {
      await driver.send('request', { code: PLAIN, timeoutMs: 50 }).expect('error', { code: 'TIMEOUT' });
      const { request } = payload.cancel.decode((await proxy.sent(Type.CANCEL)).body);
      const detached = proxy.allSent(Type.DETACH).map(({ code, line }) => ({ code, line }));
      assert.deepEqual(detached, [{ code: PLAIN, line: request }], 'the SDK did not send one DETACH for the request');
    },
  },
];
