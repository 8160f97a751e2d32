import assert from 'node:assert/strict';
import { OFFSET, payload, singleMessage, Type } from 'trunkline/proto/internal';
import { forwardAll } from '../proxy.js';
import { type Case, type Scene, START_MS, WINDOW } from '../scene.js';
import { nonceOf } from '../wire.js';

const bye = (code: string, retryable: boolean) =>
  singleMessage({ type: Type.BYE }, payload.bye.encode({ code, retryable }));

const started = ({ proxy, waits }: Scene) => waits.until('HELLO from the SDK', () => proxy.sessions > 0, START_MS);

/** Waits for a session with a new nonce and the instance ID of the first session. */
async function reconnected({ proxy }: Scene): Promise<void> {
  const first = proxy.allSent(Type.HELLO)[0]!;
  const next = await proxy.sent(Type.HELLO, (hello) => nonceOf(hello) !== nonceOf(first));
  const [before, after] = [first, next].map(({ body }) => payload.hello.decode(body).instance);
  assert.deepEqual(after, before, 'the instance ID changed between sessions');
}

export const sessionCases: Case[] = [
  {
    name: 'announces its limits in HELLO and sends heartbeats',
    rules: [13, 21, 25, 27],
    connect: { heartbeatMs: 100 },
    async run({ proxy }) {
      const hello = payload.hello.decode((await proxy.sent(Type.HELLO)).body);
      assert.equal(hello.heartbeatMs, 100, 'HELLO does not have the requested heartbeat_ms');
      assert.equal(hello.credit, WINDOW, 'HELLO does not have the requested window as its credit');
      assert.ok(hello.maxMessage >= 65536, 'max_message is below 65536');
      for (let count = 0; count < 3; count++) await proxy.sent(Type.HEARTBEAT);
    },
  },
  {
    name: 'ignores an unknown feature in WELCOME',
    rules: [104],
    connect: false,
    async run(scene) {
      scene.proxy.toSdk = ({ type, body }) => {
        if (type !== Type.WELCOME) return true;
        const welcome = payload.welcome.decode(body);
        return singleMessage(
          { type },
          payload.welcome.encode({ ...welcome, features: ['unheard-of', ...welcome.features] }),
        );
      };
      await scene.connect().expect('done', {}, START_MS);
    },
  },
  {
    name: 'repeats an unanswered HELLO',
    rules: [17, 19],
    connect: false,
    async run(scene) {
      const { proxy } = scene;
      proxy.toDispatcher = () => proxy.history.length > 1;
      await scene.connect().expect('done', {}, START_MS);
      assert.equal(proxy.sessions, 1, 'the repeated HELLO has another nonce');
    },
  },
  {
    name: 'ignores RESET and a WELCOME with another nonce while connecting',
    rules: [16, 20],
    connect: false,
    async run(scene) {
      const { proxy } = scene;
      proxy.toSdk = ({ type, body }) => {
        proxy.toSdk = forwardAll;
        proxy.inject(singleMessage({ type: Type.RESET }));
        const foreign = { ...payload.welcome.decode(body), nonce: Buffer.from('another session') };
        return singleMessage({ type }, payload.welcome.encode(foreign));
      };
      await scene.connect().expect('done', {}, START_MS);
      assert.ok(proxy.allSent(Type.HELLO).length > 1, 'the SDK accepted a WELCOME with another nonce');
      assert.equal(proxy.sessions, 1, 'the SDK began another session');
    },
  },
  {
    name: 'reports a rejected token',
    rules: [21, 32],
    dispatcher: { tokens: ['the-token-of-this-conformance-case'] },
    connect: false,
    async run(scene) {
      await scene.connect({ tokens: ['wrong'] }).expect('error', { code: 'UNAUTHENTICATED' }, START_MS);
    },
  },
  {
    name: 'reports a BYE of another protocol version',
    rules: [88],
    connect: false,
    async run(scene) {
      scene.proxy.toDispatcher = () => false;
      const connect = scene.connect();
      await started(scene);
      scene.proxy.inject(bye('SHUTTING_DOWN', true).fill(2, OFFSET.version, OFFSET.version + 1));
      await connect.expect('error', { code: 'VERSION_UNSUPPORTED' });
    },
  },
  {
    name: 'tries the next address after a retryable rejection',
    rules: [22],
    connect: false,
    async run(scene) {
      const draining = await scene.addProxy();
      draining.toDispatcher = ({ type }) => {
        if (type === Type.HELLO) draining.inject(bye('SHUTTING_DOWN', true));
        return false;
      };
      await scene.connect({ addresses: [draining.address, scene.proxy.address] }).expect('done', {}, START_MS);
    },
  },
  {
    name: 'reconnects after a broken connection',
    rules: [50, 85],
    async run(scene) {
      scene.proxy.cut();
      await reconnected(scene);
    },
  },
  {
    name: 'reconnects after RESET',
    rules: [30],
    async run(scene) {
      scene.proxy.inject(singleMessage({ type: Type.RESET }));
      await reconnected(scene);
    },
  },
  {
    name: 'reconnects after a retryable BYE',
    rules: [32],
    async run(scene) {
      scene.proxy.inject(bye('A_CODE_OF_A_LATER_RELEASE', true));
      await reconnected(scene);
    },
  },
  {
    name: 'sends RESET when a heartbeat reveals a lost batch',
    rules: [26],
    async run(scene) {
      const { proxy } = scene;
      proxy.loseBatch(({ type }) => type === Type.HEARTBEAT);
      for (let count = 0; count < 2; count++) proxy.inject(singleMessage({ type: Type.HEARTBEAT }));
      await proxy.sent(Type.RESET);
      await reconnected(scene);
    },
  },
  {
    name: 'gives up a silent dispatcher',
    rules: [28],
    dispatcher: { session: { heartbeat: '500ms' } },
    async run(scene) {
      scene.proxy.stall();
      await reconnected(scene);
    },
  },
  {
    name: 'renews a token before it expires',
    rules: [143, 146],
    feature: 'renew',
    dispatcher: { tokens: ['the-first-token-of-this-case', 'the-second-token-of-this-case'] },
    connect: { tokens: ['the-first-token-of-this-case', 'the-second-token-of-this-case'] },
    async run({ proxy }) {
      proxy.inject(singleMessage({ type: Type.EXPIRY }, payload.expiry.encode({ remainingMs: 2000 })));
      const { token } = payload.renew.decode((await proxy.sent(Type.RENEW)).body);
      assert.equal(token, 'the-second-token-of-this-case', 'RENEW does not have the next token');
    },
  },
  {
    name: 'sends BYE when it is closed',
    rules: [31],
    async run({ driver, proxy }) {
      await driver.send('close').expect('done');
      assert.equal(payload.bye.decode((await proxy.sent(Type.BYE)).body).code, 'CLOSED');
    },
  },
];
