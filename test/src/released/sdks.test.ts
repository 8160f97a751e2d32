// Programs with the TypeScript SDKs of each release, and its edge dispatcher, work with the current dispatcher.

import assert from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import { silentLog as log } from '@trunkline/proto/internal';
import type * as Publisher from '@trunkline/publisher';
import type * as Subscriber from '@trunkline/subscriber';
import { ADA, userIn } from '../dispatcher/per-user/shop.js';
import { InProcessDaemon } from '../support/in-process-daemon.js';
import { relayTo } from '../support/memory-relays.js';
import { pushed } from '../support/pushed.js';
import { QUICK_RETRY } from '../support/quick-retry.js';
import { RELEASES, type Release, requires } from '../support/requirements.js';
import { traceOf } from '../support/traces.js';
import { until } from '../support/wait.js';
import { access } from './access.js';
import { followTable } from './table-steps.js';
import { buildRelease, current, type Version } from './versions.js';

const [VALUE, EVENTS, TABLE, CALL, PUSH, STATIC, COMMAND, MINE, JOBS, DEAD] = [1, 2, 3, 4, 5, 6, 7, 8, 41, 42];
const RETAINING = [
  { code: VALUE, keep: 'last' },
  { code: EVENTS, keep: { ring: 10 } },
  { code: TABLE, keep: 'lastPerKey' },
  { code: PUSH, keep: { ring: 10 } },
] as const;
const SERVICES = [
  RETAINING[0],
  { ...RETAINING[1], serves: 'events' },
  { ...RETAINING[2], retry: { initialDelay: '20ms' } },
  { ...RETAINING[3], ...pushed },
  { code: CALL, serves: 'calls', deadline: '1m' },
  { code: COMMAND, serves: 'commands', deadline: '1m' },
  { code: MINE, serves: 'calls', deadline: '1m', perUser: true },
  { code: JOBS, kind: 'queue', maxDeliveries: 3, retry: QUICK_RETRY, deadLetter: DEAD },
  { code: DEAD, kind: 'queue' },
];
const BACKEND = { log, token: 'backend' };

interface Versions {
  readonly provider: Version;
  readonly client: Version;
  /** The version of an edge to which the client connects. */
  readonly edge?: Version;
}

async function startEdge(t: TestContext, { Daemon }: Version, central: string): Promise<string> {
  const defaults = { providers: [relayTo(central, { token: 'backend' })] };
  const configuration = { defaults, services: [...RETAINING, { code: CALL }, { code: STATIC }], drain: '50ms' };
  const daemon = await Daemon.start({ configuration: configuration as never, log: { ...log, level: 'silent' } });
  t.after(() => daemon.stop());
  return daemon.address;
}

/** Starts a current dispatcher with a connected provider, a static provider and a client. */
async function deploy(t: TestContext, versions: Versions) {
  const publisher = await versions.provider.import<typeof Publisher>('publisher-sdk/dist/index.js');
  const subscriber = await versions.client.import<typeof Subscriber>('subscriber-sdk/dist/index.js');
  const closing = <Peer extends { close(): unknown }>(peer: Peer) => {
    t.after(() => peer.close());
    return peer;
  };
  const bound = closing(await publisher.bind('tcp://127.0.0.1:0', { log }));
  const services = [...SERVICES, { code: STATIC, providers: [bound.address] }];
  const { address } = await InProcessDaemon.start(t, services, { access, dataDirectory: 'data', drain: '50ms' });
  const entry = versions.edge === undefined ? address : await startEdge(t, versions.edge, address);
  const connectProvider = async () => closing(await publisher.connect(address, BACKEND));
  const connect = async (options = BACKEND) => closing(await subscriber.connect(entry, options));
  const [provider, client] = [await connectProvider(), await connect()];
  return { publisher, subscriber, bound, provider, client, connectProvider, connect };
}
type Cases = Record<string, (deployment: Awaited<ReturnType<typeof deploy>>) => Promise<void>>;

function collect(client: Subscriber.Client, code: number, options: Subscriber.SubscribeOptions = {}) {
  const texts: string[] = [];
  const subscription = client.subscribe(code, options, (message) => void texts.push(message.text()));
  const has = async (...expected: string[]) => {
    await until(() => texts.length >= expected.length, `the subscriber has ${expected}`);
    assert.deepEqual(texts, expected);
  };
  return { subscription, has };
}

const relayable: Cases = {
  async 'subscribers share a value, which is stale without its provider'({ provider, client, connect }) {
    const streams: Publisher.Subscription[] = [];
    provider.provide(VALUE, (stream) => void streams.push(stream));
    const early = collect(client, VALUE);
    await until(() => streams.length > 0, 'the provider has the request');
    streams[0]!.respond('first');
    await early.has('first');
    streams[0]!.respond('second');
    await early.has('first', 'second');
    await collect(await connect(), VALUE).has('second');
    assert.equal(streams.length, 1);
    const states: string[] = [];
    early.subscription.on('status', ({ state }) => states.push(state));
    await provider.close();
    await until(() => states.includes('stale'), 'the value is stale');
  },

  async 'events are filtered, and the provider learns that the last subscriber has left'({ provider, client }) {
    let signal: AbortSignal | undefined;
    provider.provide(EVENTS, (stream) => {
      signal = stream.signal;
      for (const size of [1, 20, 3, 40]) stream.respond(`size ${size}`, { attrs: { size } });
    });
    const large = collect(client, EVENTS, { filter: 'attrs.size > 10' });
    await large.has('size 20', 'size 40');
    await large.subscription.unsubscribe();
    await until(() => signal!.aborted, 'the upstream subscription has ended', 60_000);
  },

  'a table is live only while it is complete': ({ client, connectProvider }) =>
    followTable(TABLE, client, connectProvider),

  async 'a call carries its params, key and trace, and the error of its handler'({ provider, client }) {
    let runs = 0;
    provider.provideCall(CALL, ({ params, trace }) => {
      if (params === 'bad') throw new Error('no such order');
      return `${++runs} ${trace?.traceparent}`;
    });
    const trace = traceOf(1);
    const answers = await Promise.all(['a', 'b'].map((execution) => client.request(CALL, { execution, trace })));
    assert.deepEqual(answers.map((answer) => answer.text()).sort(), [
      `1 ${trace.traceparent}`,
      `2 ${trace.traceparent}`,
    ]);
    await assert.rejects(client.request(CALL, { params: 'bad' }), { code: 'HANDLER_FAILED' });
  },

  async 'a pushed event reaches the subscriber of its params'({ publisher, provider, client }) {
    const ada = collect(client, PUSH, { params: { to: 'ada' } });
    await ada.subscription.accepted();
    for (const to of ['bob', 'ada']) await publisher.push(provider, PUSH, `for ${to}`, { params: { to } });
    await ada.has('for ada');
  },

  async 'a static provider answers'({ bound, client }) {
    bound.provideCall(STATIC, ({ params }) => ({ echo: params }));
    assert.deepEqual((await client.request(STATIC, { params: 7 })).json(), { echo: 7 });
  },
};

const direct: Cases = {
  async 'a command runs once per key, and its outcome is unknown without an answer'({ subscriber, provider, client }) {
    const keys: unknown[] = [];
    const { promise: held, resolve: release } = Promise.withResolvers<void>();
    provider.provideCall(COMMAND, ({ execution }) => (keys.push(execution) > 1 ? held : 'placed'));
    const send = (execution: string) => subscriber.command(client, COMMAND, { execution });
    assert.deepEqual([(await send('a')).text(), (await send('a')).text()], ['placed', 'placed']);
    const lost = assert.rejects(send('b'), subscriber.isOutcomeUnknown);
    await until(() => keys.length > 1, 'the second command runs');
    await Promise.all([provider.close(), lost.finally(release)]);
    assert.deepEqual(keys, ['a', 'b']);
  },

  async 'a provider finishes its running call when it stops'({ provider, client }) {
    let answer: ((text: string) => void) | undefined;
    provider.provideCall(CALL, () => new Promise<string>((resolve) => (answer = resolve)));
    const called = client.request(CALL);
    await until(() => answer !== undefined, 'the call runs');
    const stopped = provider.stop();
    answer!('done');
    assert.equal((await called).text(), 'done');
    await stopped;
  },

  async 'a per-user service gets the user'({ provider, connect }) {
    provider.provideCall(MINE, userIn);
    assert.equal((await (await connect({ log, token: ADA })).request(MINE)).text(), 'ada');
  },

  async 'jobs are deduplicated, purged, dead-lettered and redriven'({ subscriber, provider, client }) {
    const publish = (body: string) => provider.publish(JOBS, body, { id: body, key: body });
    assert.deepEqual([await publish('bad'), await publish('bad'), await publish('old')], [1, 1, 2]);
    await subscriber.purgeMatching(client, JOBS, 'key == "old"');
    const seen: string[] = [];
    client.consume(JOBS, { group: 'g' }, (job) => {
      if (seen.push(job.text()) === 1) throw new subscriber.PermanentError('gone');
    });
    await until(async () => (await client.queues.peek(DEAD)).length === 1, 'the job is a dead letter');
    const { deadReason, deadCount } = (await client.queues.peek(DEAD))[0]!.attrs!;
    assert.deepEqual([deadReason, deadCount], ['gone', 1]);
    await client.queues.redrive(DEAD);
    await until(() => seen.length > 1, 'the job has returned');
    assert.deepEqual(seen, ['bad', 'bad']);
  },

  async 'a stopping consumer finishes its job, and hands the others back'({ provider, client }) {
    await Promise.all([1, 2, 3].map((job) => provider.publish(JOBS, job)));
    const jobs: unknown[] = [];
    let finish: (() => void) | undefined;
    const leaving = client.consume(JOBS, { group: 'g' }, async (job) => {
      await new Promise<void>((resolve) => (finish = resolve));
      jobs.push([job.json(), job.deliveries]);
    });
    await until(() => finish !== undefined, 'the first job runs');
    const stopped = leaving.stop();
    finish!();
    await stopped;
    client.consume(JOBS, { group: 'g' }, (job) => void jobs.push([job.json(), job.deliveries]));
    await until(() => jobs.length >= 3, 'all jobs are done');
    assert.deepEqual(
      jobs,
      [1, 2, 3].map((job) => [job, 1]),
    );
  },
};

function testCases(release: Release, title: string, cases: Cases, versionsWith: (released: Version) => Versions): void {
  test(title, requires('git', 'git-history'), async (t) => {
    const versions = versionsWith(await buildRelease(release));
    for (const [name, check] of Object.entries(cases))
      await t.test(name, async (t) => check(await deploy(t, versions)));
  });
}

const all = { ...relayable, ...direct };
for (const release of RELEASES) {
  testCases(release, `a provider and a client of ${release}`, all, (old) => ({ provider: old, client: old }));
  testCases(release, `a provider of ${release} and a current client`, all, (old) => ({
    provider: old,
    client: current,
  }));
  testCases(release, `a current provider and a client of ${release}`, all, (old) => ({
    provider: current,
    client: old,
  }));
  testCases(release, `an edge of ${release}`, relayable, (old) => ({ provider: current, client: old, edge: old }));
}
