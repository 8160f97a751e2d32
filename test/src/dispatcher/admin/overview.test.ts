import assert from 'node:assert/strict';
import { test } from 'node:test';
import fc from '../../support/fast-check.js';
import { MemoryDispatcher, type RawPeer } from '../../support/memory-dispatcher.js';
import { MemoryHttpDispatcher } from '../../support/memory-http-dispatcher.js';
import { type Answer, acceptAll, ask, type Row } from './operator.js';

const CODE = 100;

interface Overview {
  readonly state: string;
  readonly sentence: string;
  readonly parts: readonly { readonly text: string }[];
  readonly subscribers: number;
  readonly streams: number;
  readonly upstreams: number;
  readonly callsSaved: number;
  readonly stale: number;
  readonly unserved: number;
  readonly sessions: number;
  readonly behind: number;
  readonly items: readonly Row[];
  readonly total: number;
}
const overview = (made: MemoryDispatcher) => ask<Overview>(made, { show: 'overview' });
const kinds = ({ items }: Overview) => items.map(({ kind }) => kind);

test('the overview summarizes sharing and reports a lost provider with the affected subscribers', async () => {
  const made = await MemoryDispatcher.start([{ code: CODE, name: 'quotes', probeAfter: '0s' }]);
  assert.equal((await overview(made)).sentence, 'No subscribers; no gap for 0 s');
  const provider = await made.provider(CODE);
  const peers = [await made.peer(), await made.peer(), await made.peer()];
  for (const peer of peers) for (const id of [1, 2]) peer.request(CODE, id, { params: { id } });
  await acceptAll(made, provider);
  await made.advance(125_000);
  const good = await overview(made);
  assert.equal(good.sentence, '6 subscribers share 2 upstream subscriptions, 3 : 1; no gap for 2 min');
  assert.deepEqual(good.items, []);
  provider.session.close();
  await made.settle();
  await made.advance(3000);
  const bad = await overview(made);
  assert.equal(bad.sentence, '6 subscribers without an upstream subscription; 2 streams stale; no gap for 2 min');
  const [stale] = bad.items;
  assert.match(String(stale!.text), /^2 streams of quotes \(100\) are stale, provider left: /);
  assert.deepEqual([stale!.kind, stale!.subscribers, stale!.code, bad.total], ['stale', 6, CODE, 1]);
  assert.ok(Number(stale!.since) <= made.date);
  await acceptAll(made, await made.provider(CODE));
  assert.deepEqual((await overview(made)).items, [], 'the problem disappears when a provider connects');
});

test('calls saved counts responses, and the sharing ratio stays next to its basis when a provider is lost', async () => {
  const made = await MemoryDispatcher.start([{ code: CODE }, { code: CODE + 1 }]);
  const [staying, leaving] = [await made.provider(CODE), await made.provider(CODE + 1)];
  for (let index = 0; index < 3; index++) {
    const peer = await made.peer();
    for (const code of [CODE, CODE + 1]) peer.request(code, code);
  }
  await acceptAll(made, leaving);
  const [request] = staying.take('REQUEST');
  for (let index = 0; index < 5; index++) staying.respond(request!, 'value');
  await made.settle();
  assert.equal((await overview(made)).callsSaved, 15 - 5);
  leaving.session.close();
  await made.settle();
  assert.match((await overview(made)).sentence, /^6 subscribers share 2 streams, 3 : 1; 1 stream stale;/);
});

test('problems are ordered by severity: lost responses before a stream that waits', async () => {
  const queue = { code: 200, name: 'jobs', kind: 'queue', storage: 'memory' };
  const made = await MemoryDispatcher.start(
    [{ code: CODE, name: 'x'.repeat(100), probeAfter: '0s' }, { code: 101 }, queue],
    {
      session: { outbox: '1KiB' },
    },
  );
  const provider = await made.provider(CODE);
  const slow = await made.peer({ receiveWindow: 1000 });
  slow.consuming = false;
  slow.request(CODE, 1);
  await made.settle();
  const [request] = provider.take('REQUEST');
  for (let n = 0; n < 20; n++) {
    provider.respond(request!, 'x'.repeat(400));
    await made.settle();
  }
  const waiting = await made.peer();
  waiting.request(101, 1, { params: '<img src=x onerror=alert(1)>' });
  await made.settle();
  await made.advance(2000);
  const found = await overview(made);
  assert.deepEqual(kinds(found), ['behind', 'unserved']);
  assert.deepEqual([found.state, ...found.items.map(({ severity }) => severity)], ['critical', 'critical', 'warning']);
  assert.equal(found.items[1]!.text, '101 (101) "<img src=x onerror=alert(1)>": no provider');
  assert.match(String(found.items[0]!.text), / is behind: \d.* backlog, \d+ responses lost$/);
  assert.match(found.sentence, /; 1 stream without a provider; 1 subscriber behind; last gap 2 s ago$/);
  slow.resume();
  await made.advance(1000);
  assert.match(String((await overview(made)).items[0]!.text), /: \d+ responses lost$/);
  await made.advance(70_000);
  assert.deepEqual(kinds(await overview(made)), ['unserved']);
});

/** One randomly generated step of the property test. */
type Step = readonly [
  what: 'subscribe' | 'cancel' | 'leave' | 'provide' | 'quit' | 'answer' | 'wait',
  who: number,
  id: number,
];

/** Sums the samples of a metric whose labels contain `labels`. */
function metric(text: string, name: string, labels = ''): number {
  const lines = text.split('\n').filter((line) => line.startsWith(`${name}{`) || line.startsWith(`${name} `));
  return lines.filter((line) => line.includes(labels)).reduce((sum, line) => sum + Number(line.split(' ').at(-1)), 0);
}

test('overview, lists, status and metrics agree after any sequence of events', async (context) => {
  const step = fc.tuple(
    fc.constantFrom<Step[0]>(
      'subscribe',
      'subscribe',
      'subscribe',
      'cancel',
      'leave',
      'provide',
      'quit',
      'answer',
      'wait',
    ),
    fc.nat(3),
    fc.nat(5),
  );
  const check = async (steps: readonly Step[]) => {
    const services = [
      { code: '100-102', name: 'some', probeAfter: '1s', probeMisses: 1 },
      { code: 103, name: 'one' },
    ];
    const port = await MemoryHttpDispatcher.open(context, services);
    const { core: made } = port;
    const peers: (RawPeer | undefined)[] = [];
    const providers: (RawPeer | undefined)[] = [];
    for (const [what, who, id] of steps) {
      peers[who] ??= await made.peer();
      if (what === 'subscribe') peers[who].request(CODE + (id % 4), 1 + id, { params: { id: id % 2 } });
      else if (what === 'cancel') peers[who].cancel(1 + id);
      else if (what === 'provide') providers[who] ??= await made.provider(CODE + who);
      else if (what === 'answer' && providers[who] !== undefined) await acceptAll(made, providers[who]);
      else if (what === 'wait') await made.advance(1500);
      else if (what === 'leave' || what === 'quit') {
        const all = what === 'leave' ? peers : providers;
        all[who]?.session.close();
        all[who] = undefined;
      }
      await made.settle();
    }
    await agree(port);
    await port.server.close();
  };
  const staleAndWaiting: Step[] = [
    ['provide', 2, 0],
    ['subscribe', 0, 2],
    ['subscribe', 0, 0],
    ['answer', 2, 0],
    ['quit', 2, 0],
  ];
  await fc.assert(fc.property(fc.array(step, { maxLength: 30 }), check), {
    numRuns: 60,
    examples: [[staleAndWaiting]],
  });
});

async function agree(port: MemoryHttpDispatcher): Promise<void> {
  const { core: made } = port;
  const report = await overview(made);
  const status = await ask<Readonly<Record<string, number>>>(made, { show: 'status' });
  const services = (await ask(made, { show: 'services' })).items;
  const streams = (await ask(made, { show: 'streams' })).items;
  const sessions = await ask<Answer>(made, { show: 'sessions' });
  const metrics = (await port.request('/metrics')).text;
  const over = (api: Overview) => ({ ...api, noLossMs: 0, date: 0, sentence: '', parts: [] });
  assert.deepEqual(over((await port.request('/api/overview')).json<Overview & Record<string, never>>()), over(report));
  const sum = (rows: readonly Row[], name: string) => rows.reduce((total, row) => total + Number(row[name]), 0);
  const numbers: Record<string, readonly number[]> = {
    subscribers: [
      report.subscribers,
      status.subscribers!,
      sum(services, 'subscribers'),
      sum(streams, 'subscribers'),
      metric(metrics, 'trunkline_subscribers'),
    ],
    streams: [report.streams, status.streams!, streams.length, metric(metrics, 'trunkline_streams')],
    upstreams: [
      report.upstreams,
      sum(services, 'upstreams'),
      streams.reduce((total, { upstreams }) => total + (upstreams as object[]).length, 0),
      metric(metrics, 'trunkline_upstreams'),
    ],
    stale: [
      report.stale,
      status.stale!,
      sum(services, 'stale'),
      streams.filter((row) => row.status === 'stale').length,
      metric(metrics, 'trunkline_streams', 'status="stale"'),
    ],
    unserved: [report.unserved, streams.filter(({ reason }) => reason === 'no provider').length],
    sessions: [report.sessions, status.sessions!, sessions.total, metric(metrics, 'trunkline_sessions')],
    behind: [
      report.behind,
      sessions.items.filter(({ behind }) => behind === true).length,
      metric(metrics, 'trunkline_sessions_behind'),
    ],
  };
  for (const [name, values] of Object.entries(numbers)) {
    assert.equal(new Set(values).size, 1, `${name}: ${values.join(', ')}`);
  }
  const stale = report.items.filter(({ kind }) => kind === 'stale');
  // The row of a lost provider also counts the streams of its service that wait for a provider.
  const serviceOf = ({ code }: Row) => (code === 103 ? 'one' : 'some');
  const staleServices = new Set(streams.filter(({ status }) => status === 'stale').map(serviceOf));
  const isAffected = (row: Row) =>
    row.status === 'stale' || (row.reason === 'no provider' && staleServices.has(serviceOf(row)));
  assert.equal(sum(stale, 'subscribers'), sum(streams.filter(isAffected), 'subscribers'));
}
