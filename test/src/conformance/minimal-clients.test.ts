import assert from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import { connect as connectProvider, type Subscription } from '@trunkline/publisher';
import { connect } from '@trunkline/subscriber';
import { REQUIREMENTS } from '../../../dispatcher/dist/peers/required-features.js';
import { startDaemon } from '../support/cli-daemon.js';
import { quiet } from '../support/in-process-daemon.js';
import { QUICK_RETRY } from '../support/quick-retry.js';
import { until } from '../support/wait.js';
import {
  BASE,
  decode,
  encode,
  FLAG,
  type Handler,
  type Header,
  MinimalConsumer,
  MinimalProvider,
  MinimalPublisher,
  MinimalSession,
  MinimalSubscriber,
} from './minimal-clients.js';

const [STREAM, RING, CALL, DECLARED_CALL, JOBS, TIMED_JOBS, UNKNOWN] = [1, 2, 3, 4, 5, 6, 99];
const services = [
  { code: STREAM, overflow: ['block'], linger: '0s' },
  { code: RING, keep: { ring: 10 } },
  { code: CALL },
  { code: DECLARED_CALL, serves: 'calls', deadline: '1m' },
  { code: JOBS, kind: 'queue', storage: 'disk', retry: QUICK_RETRY },
  { code: TIMED_JOBS, kind: 'queue', storage: 'disk', ackTimeout: '200ms', retry: QUICK_RETRY, maxDeliveries: 1000 },
];

async function start(t: TestContext) {
  const daemon = await startDaemon(t, { dataDirectory: 'data', services });
  const minimal: MinimalSession[] = [];
  const closing = <Client extends { close(): Promise<void> }>(client: Client): Client => {
    t.after(() => client.close());
    return client;
  };
  return {
    daemon,
    client: async () => closing(await connect(daemon.address, quiet)),
    provider: async () => closing(await connectProvider(daemon.address, quiet)),
    async open<Client extends MinimalSession>(client: Client, features?: readonly string[]): Promise<Client> {
      if (features === undefined) minimal.push(client);
      closing(client).start(daemon.address, features);
      await until(() => client.state === 'open', 'the session is open');
      return client;
    },
    /** Asserts M-104 for everything that the dispatcher has sent to the clients without features. */
    async assertBaseProtocol(): Promise<void> {
      const base: number[] = Object.values(BASE);
      for (const client of minimal) {
        await roundTrip(client);
        assert.deepEqual(
          client.history.map(({ type }) => type).filter((type) => !base.includes(type)),
          [],
        );
      }
    },
  };
}

const refusalsOf = ({ history }: MinimalSession, request: number) =>
  history
    .filter(({ type }) => type === BASE.REFUSED)
    .map((message) => decode('Refused', message))
    .filter((refusal) => refusal.request === request);

/** Waits until the dispatcher has handled the earlier messages, or has ended the session for good. */
async function roundTrip(client: MinimalSession): Promise<void> {
  client.send({ type: BASE.REQUEST, code: UNKNOWN }, encode('Request', { request: 999 }));
  await until(() => refusalsOf(client, 999).length > 0 || client.bye !== undefined, 'the dispatcher has replied');
}

const sole = ({ active }: MinimalProvider) => [...active.values()][0]!;

test('a minimal provider streams more than a credit window to a minimal subscriber and to the SDK', async (t) => {
  const { open, client, assertBaseProtocol } = await start(t);
  const subscribers = [
    await open(new MinimalSubscriber(STREAM)),
    await open(new MinimalSubscriber(STREAM, { filter: 'tag == ""' })),
  ];
  const viaSdk: string[] = [];
  const subscription = (await client()).subscribe(STREAM, {}, (message) => void viaSdk.push(message.text()));
  // The dispatcher would have sent NOTICE to the earlier subscribers too, and sends one for the unknown code.
  await new Promise((resolve) => subscription.on('waiting', resolve));
  const provider = await open(new MinimalProvider({ [STREAM]() {}, [UNKNOWN]() {} }));
  await subscription.accepted();
  const bodies = Array.from({ length: 100 }, (_, index) => `${index}`.padEnd(100_000));
  for (const body of bodies) provider.respond(sole(provider), body);
  for (const received of [viaSdk, ...subscribers.map((each) => each.bodies)]) {
    await until(() => received.length === bodies.length, 'all responses have arrived');
    assert.deepEqual(received, bodies);
  }
  for (const subscriber of subscribers) {
    assert.deepEqual(subscriber.events, ['accepted']);
    subscriber.cancel();
  }
  await subscription.unsubscribe();
  await until(() => provider.active.size === 0, 'the provider has received CANCEL');
  await assertBaseProtocol();
});

test('minimal clients make and answer calls, with each other and with the SDKs', async (t) => {
  const { open, client, provider, assertBaseProtocol } = await start(t);
  const call = async (code: number, params: string) => {
    const caller = await open(new MinimalSubscriber(code, { params: Buffer.from(params) }));
    await until(() => caller.events.length === 2, 'the call has ended');
    return [...caller.bodies, ...caller.events];
  };
  const backend = await provider();
  for (const code of [CALL, DECLARED_CALL]) backend.provideCall(code, ({ params }) => `SDK ${params}`);
  for (const code of [CALL, DECLARED_CALL]) assert.deepEqual(await call(code, '1'), ['SDK 1', 'accepted', 'final']);
  await backend.close();

  const echo: Handler = (upstream, minimal) => minimal.respond(upstream, `minimal ${upstream.params}`, true);
  await open(new MinimalProvider({ [CALL]: echo, [DECLARED_CALL]: echo }));
  const caller = await client();
  for (const code of [CALL, DECLARED_CALL]) {
    assert.deepEqual(await call(code, '2'), ['minimal 2', 'accepted', 'final']);
    assert.equal((await caller.request(code, { params: 3, execution: 'key' })).text(), 'minimal 3');
  }
  await assertBaseProtocol();
});

test('a minimal subscriber resumes a stream of the SDK after a lost session, and sees its status and end', async (t) => {
  const { open, client, provider, assertBaseProtocol } = await start(t);
  let source!: Subscription;
  (await provider()).provide(RING, (subscription) => {
    source = subscription;
    subscription.respond('one');
  });
  const subscriber = await open(new MinimalSubscriber(RING));
  await until(() => subscriber.bodies.length === 1, 'the first response has arrived');
  const witnessed: string[] = [];
  await (await client()).subscribe(RING, {}, (message) => void witnessed.push(message.text())).accepted();
  subscriber.suspend();
  source.respond('two');
  await until(() => witnessed.includes('two'), 'the dispatcher has the second response');
  subscriber.restart();
  await until(() => subscriber.bodies.length === 2, 'the missed response has arrived');
  source.stale('the feed is down');
  source.respond('three');
  source.end();
  await until(() => subscriber.events.includes('end COMPLETED'), 'the stream has ended');
  assert.deepEqual(subscriber.bodies, ['one', 'two', 'three']);
  assert.deepEqual(subscriber.events, ['accepted', 'resumed', 'stale', 'gap source', 'live', 'end COMPLETED']);
  await assertBaseProtocol();
});

for (const ending of ['stop', 'kill'] as const) {
  test(`all minimal clients continue after a ${ending} and a restart of the dispatcher`, async (t) => {
    const { daemon, open, assertBaseProtocol } = await start(t);
    let runs = 0;
    await open(new MinimalProvider({ [RING]: (upstream, minimal) => minimal.respond(upstream, `run ${++runs}`) }));
    const subscriber = await open(new MinimalSubscriber(RING));
    const publisher = await open(new MinimalPublisher(JOBS));
    const consumer = await open(new MinimalConsumer(JOBS, 'workers', () => BASE.ACK));
    publisher.publish('before');
    await until(() => subscriber.bodies.length === 1 && consumer.confirmed.length === 1, 'all clients work');
    await daemon[ending]();
    publisher.publish('meanwhile');
    await daemon.start();
    await until(() => subscriber.bodies.length === 2 && consumer.confirmed.length === 2, 'all clients work again');
    await until(() => publisher.stored.size === 2, 'both messages are confirmed');
    assert.deepEqual(subscriber.bodies, ['run 1', 'run 2']);
    assert.ok(subscriber.events.includes('responses missing'), subscriber.events.join());
    assert.deepEqual(Object.fromEntries(publisher.stored), { before: 1, meanwhile: 2 });
    assert.deepEqual(consumer.confirmed, [1, 2]);
    await assertBaseProtocol();
  });
}

test('a minimal publisher and consumer share a queue with the SDKs, through a NACK and a timeout', async (t) => {
  const { open, client, provider, assertBaseProtocol } = await start(t);
  const viaSdk = new Set<string>();
  await (await client()).consume(TIMED_JOBS, { group: 'sdk' }, (job) => void viaSdk.add(job.text())).accepted();
  const firstOutcomes: Record<string, number | undefined> = { rejected: BASE.NACK, ignored: undefined, sdk: BASE.ACK };
  const consumer = await open(
    new MinimalConsumer(TIMED_JOBS, 'minimal', (body, isRedelivered) =>
      isRedelivered ? BASE.ACK : firstOutcomes[body],
    ),
  );
  await until(() => consumer.history.some(({ type }) => type === BASE.ACCEPTED), 'the group exists');
  const publisher = await open(new MinimalPublisher(TIMED_JOBS));
  for (const body of ['rejected', 'ignored']) publisher.publish(body);
  await until(() => publisher.stored.size === 2, 'both messages are stored');
  assert.equal(await (await provider()).publish(TIMED_JOBS, 'sdk', { id: 'a' }), 3);
  const expected = ['rejected', 'rejected again', 'ignored', 'ignored again', 'sdk'];
  await until(() => expected.every((each) => consumer.deliveries.includes(each)), 'the failed jobs have returned');
  await until(() => viaSdk.size === 3 && new Set(consumer.confirmed).size === 3, 'both groups have all jobs');
  assert.deepEqual([...viaSdk], ['rejected', 'ignored', 'sdk']);
  await assertBaseProtocol();
});

test('a client without features cannot subscribe to a queue or consume a live service (M-107)', async (t) => {
  const { open } = await start(t);
  for (const client of [new MinimalSubscriber(JOBS), new MinimalSubscriber(STREAM, { window: 8 })]) {
    await open(client);
    await until(() => client.events.length > 0, 'the request is answered');
    assert.deepEqual(client.events, ['refused OPTION_INVALID']);
  }
});

const request = (fields: object, code = CALL): [Header, Uint8Array] => [
  { type: BASE.REQUEST, code },
  encode('Request', { request: 1, ...fields }),
];
const stale = encode('Status', { state: 'stale' });

/** What the error calls each use of a feature, the feature, and a message with that use. The types are those of §4. */
const uses: [what: string, feature: string, header: Header, body?: Uint8Array][] = [
  ['the field command', 'commands', ...request({ command: true, execution: 'key' })],
  ['the field origin', 'commands', ...request({ origin: Buffer.from('nonce') })],
  ['the field execution', 'callers', ...request({ execution: 'key' })],
  ['the field call', 'calls', ...request({ call: true })],
  ['the field removals', 'tables', ...request({ removals: true })],
  ['the field concurrency', 'recall', ...request({ window: 8, concurrency: 1 }, JOBS)],
  ['the field selector', 'selector', ...request({ window: 8, selector: 'true' }, JOBS)],
  ['the field reports_ends', 'late', ...request({ window: 8, reportsEnds: true }, JOBS)],
  ['FLOW', 'flow', { type: 55, code: STREAM }, encode('Flow', { request: 1 })],
  ['DETACH', 'detach', { type: 61, code: CALL, line: 1 }],
  ['SYNC for a request', 'callers', { type: 43, code: CALL, line: 1 }],
  ['IDLE', 'idle', { type: 44, code: STREAM, line: 1 }],
  ['SKIP', 'skip', { type: 66, code: STREAM, line: 1 }],
  ['FLUSH', 'queries', { type: 69, code: STREAM, line: 1 }],
  ['PARSED', 'queries', { type: 67, code: STREAM, line: 1 }],
  ['INVALIDATE', 'queries', { type: 71, code: STREAM }],
  ['ROUTES', 'relay', { type: 41 }],
  ['RENEW', 'renew', { type: 58 }, encode('Renew', { token: 'token' })],
  ['the field declared', 'declared', { type: BASE.OFFER }, encode('Offer', { codes: [STREAM], declared: true })],
  ['WITHDRAW with sequence 1', 'stop', { type: BASE.WITHDRAW, sequence: 1 }],
  ['the end-of-keys marker', 'keys', { type: BASE.RESPONSE, line: 1, flags: FLAG.SNAPSHOT | FLAG.SNAPSHOT_END }],
  ['STATUS', 'source', { type: BASE.STATUS, code: STREAM, line: 1 }, stale],
  ['GAP', 'source', { type: BASE.GAP, code: STREAM, line: 1 }],
  ['LOAD', 'load', { type: 60, code: STREAM, line: 1 }],
  ['PUSH', 'push', { type: 64, code: STREAM, sequence: 1 }],
  ['the flag ID', 'ids', { type: BASE.PUBLISH, code: JOBS, sequence: 1, flags: 128 }],
  ['the field permanent', 'permanent', { type: BASE.NACK, code: JOBS }, encode('Settle', { permanent: true })],
  ['the field hand_back', 'recall', { type: BASE.EXTEND, code: JOBS }, encode('Settle', { handBack: true })],
];

test('the use of a feature that the client has not listed is refused with its name (M-104)', async (t) => {
  const { open, assertBaseProtocol } = await start(t);
  assert.deepEqual(
    uses.map(([what]) => what),
    REQUIREMENTS.map(({ what }) => what),
  );
  const outcome = async (features: string[] | undefined, header: Header, body?: Uint8Array) => {
    const client = await open(new MinimalSession(), features);
    client.send(header, body);
    await roundTrip(client);
    const { code, message, retryable } = client.bye ?? refusalsOf(client, 1)[0] ?? {};
    return { isOpen: client.state === 'open', code, message, retryable };
  };
  for (const [what, feature, header, body] of uses) {
    const message = `${what} needs the feature "${feature}": list it in the handshake`;
    const isOpen = header.type === BASE.REQUEST;
    const refusal = { isOpen, code: 'REQUEST_INVALID', message, retryable: false };
    assert.deepEqual(await outcome(undefined, header, body), refusal);
    const listed = await outcome([feature], header, body);
    assert.ok(listed.isOpen && listed.code !== 'REQUEST_INVALID', `${what}: ${listed.message}`);
  }
  // The Python SDK sends execution keys, and lists `commands` but not `callers`.
  assert.equal((await outcome(['commands'], ...request({ execution: 'key' }))).code, undefined);
  await assertBaseProtocol();
});

test('a consumer that reports its progress without reports_idle loses its session (M-111)', async (t) => {
  const { open } = await start(t);
  const consumer = await open(new MinimalSession(), ['recall']);
  consumer.send({ type: BASE.EXTEND, code: JOBS }, encode('Settle', { begun: 1, received: 1 }));
  await roundTrip(consumer);
  assert.match(`${consumer.bye?.code} ${consumer.bye?.message}`, /^REQUEST_INVALID .* must set reports_idle/);
});
