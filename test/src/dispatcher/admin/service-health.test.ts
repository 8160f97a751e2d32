import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { Overview } from '@trunkline/dispatcher/internal';
import { LoadPhase, TrunklineError } from '@trunkline/proto/internal';
import type { Handler } from '@trunkline/publisher/core';
import { fieldColumn } from '../../../../cli/dist/columns.js';
import { summedServices } from '../../../../dispatcher/dist/admin/views/services.js';
import { memoryEffects } from '../../../../dispatcher/dist/streams/memory-shortage.js';
import { configure, noHandlers } from '../../support/memory-dispatcher.js';
import { QUEUE, settled, startQueueSystem } from '../../support/memory-queue-system.js';
import { MemorySystem } from '../../support/memory-system.js';
import { CODE, standalone, type Topology, topologies } from '../../support/topologies.js';
import { type Answer, ask } from './operator.js';

const hang = () => new Promise<never>(() => {});
const crash = () => Promise.reject(new TrunklineError('HANDLER_FAILED'));
const refuse = () => Promise.reject(new TrunklineError('REFUSED', 'no such order'));
const answer = async () => 'ok';

/** Starts a provider whose handler can be replaced, and a client that calls it and reads the admin views. */
async function operate(topology: Topology, first: Handler = answer) {
  let handler = first;
  let order = 0;
  const requests = await topology.provide((request) => handler(request));
  const client = topology.client();
  await topology.advance(1000);
  const view = async <T>(show: string) => {
    const shown = client.request(0, { params: { show } });
    await topology.advance(500);
    return (await shown).json() as T;
  };
  const row = async () => (await view<Answer>('services')).items.find(({ code }) => code === CODE)!;
  return {
    client,
    requests,
    row,
    view,
    advance: topology.advance,
    async call(next: Handler, count = 1, apartMs = 2500, timeoutMs = 2000) {
      handler = next;
      for (let index = 0; index < count; index++) {
        client.request(CODE, { params: { order: order++ }, timeoutMs }).catch(() => {});
        await topology.advance(apartMs);
      }
    },
    outcomes: () => row().then((it) => [it.requestsAnswered, it.requestsFailed, it.requestsUnanswered]),
    async problems() {
      const { items } = await view<Overview>('overview');
      const lasting = items.filter(({ kind }) => kind !== 'failure');
      return lasting.map(({ severity, text, advice }) => `${severity}: ${text}. ${advice}`).join('\n');
    },
  };
}

for (const [where, start] of topologies) {
  test(`each call has one outcome, also after a first response, ${where}`, async () => {
    const { call, outcomes, row } = await operate(await start({}));
    const afterProgress =
      (end: Handler): Handler =>
      (request) =>
        request.respond('working') && end(request);
    for (const handler of [answer, crash, hang]) {
      await call(handler);
      await call(afterProgress(handler));
    }
    await call(refuse, 2);
    assert.deepEqual(await outcomes(), [2, 4, 2]);
    const { errorPercent, recentResponses, lastError } = await row();
    assert.deepEqual([errorPercent, recentResponses, lastError], [75, 4, 'REFUSED']);
  });

  test(`deliberate refusals neither cause nor prolong a warning, ${where}`, async () => {
    const { call, view } = await operate(await start({}));
    const stateAfter = async (handler: Handler, apartMs: number) => {
      await call(handler, 12, apartMs);
      return (await view<Overview>('overview')).state;
    };
    assert.equal(await stateAfter(refuse, 100), 'info');
    assert.equal(await stateAfter((request) => request.respond('working') && refuse(), 100), 'info');
    assert.equal(await stateAfter(crash, 2000), 'warning');
    assert.equal(await stateAfter(refuse, 5100), 'info');
    assert.equal(await stateAfter((request) => void request.refuse('REFUSED', 'database down', true), 100), 'warning');
  });

  test(`the overview and the service both count a stale stream once, ${where}`, async () => {
    const { client, requests, advance, view, row } = await operate(await start({}), (request) => void request.live());
    const counts = async () => {
      await advance(500);
      return [(await view<Overview>('overview')).stale, (await row()).stale];
    };
    const subscription = client.subscribe(CODE, {}, () => {});
    assert.deepEqual(await counts(), [0, 0]);
    for (const end of [() => requests[0]!.live(), () => void subscription.unsubscribe()]) {
      requests[0]!.stale('feed down');
      assert.deepEqual(await counts(), [1, 1]);
      end();
      assert.deepEqual(await counts(), [0, 0]);
    }
  });

  test(`a rare hang is a warning once a caller has timed out, ${where}`, async () => {
    const { call, problems } = await operate(await start({}));
    await call(hang);
    await call(answer);
    await call(hang, 1, 7500, 30_000);
    assert.match(await problems(), /^warning: .*no response/);
  });

  for (const leaves of ['time out', 'abort']) {
    test(`a missing provider is told from a hung one if callers ${leaves}, ${where}`, async () => {
      const topology = await start({});
      const client = topology.client();
      await topology.advance(1000);
      const problem = async () => {
        for (let order = 0; order < 12; order++) {
          const abort = new AbortController();
          const timeoutMs = leaves === 'abort' ? 9000 : 2000;
          client.request(CODE, { params: order, timeoutMs, signal: abort.signal }).catch(() => {});
          await topology.advance(2500);
          abort.abort();
        }
        const shown = client.request(0, { params: { show: 'overview' } });
        await topology.advance(500);
        const { severity, text, advice } = ((await shown).json() as Overview).items.find(
          ({ kind }) => kind === 'calls',
        )!;
        return `${severity}: ${text}. ${advice}`;
      };
      assert.match(await problem(), /^warning: .*in time; the latest of them had no provider\. Start a provider/);
      await topology.provide(hang);
      assert.match(await problem(), /^warning: .*in time\. .*"deadline"/);
    });
  }

  test(`a hung or throwing service is listed until it recovers, ${where}`, async () => {
    const { call, problems } = await operate(await start({}));
    await call(hang, 7);
    assert.equal(await problems(), '');
    await call(hang, 3);
    assert.match(await problems(), /^warning: .*of 10 recent requests, 10 got no answer in time.*"deadline".*$/);
    await call(crash, 12);
    assert.match(
      await problems(),
      /^warning: .*12 ended in HANDLER_FAILED.*provider's log.*\nwarning: .*answers almost nothing: 22 of 22 .*$/,
    );
    await call(answer, 6, 10_000);
    assert.equal(await problems(), '');
  });
}

test('refusals, rare faults, quiet streams and early aborts are no problem', async () => {
  const { call, problems, client, advance, outcomes } = await operate(await standalone({}));
  await call(refuse, 12);
  assert.equal(await problems(), '');
  for (let round = 0; round < 6; round++) {
    await call(answer, 10, 500);
    await call(crash, 1, 500);
  }
  await call(() => () => {}, 0);
  const quiet = client.subscribe(CODE, {}, () => {});
  const abort = new AbortController();
  client.request(CODE, { signal: abort.signal }).catch(() => {});
  await advance(200);
  abort.abort();
  await advance(6000);
  void quiet.unsubscribe();
  assert.equal(await problems(), '');
  assert.deepEqual(await outcomes(), [61, 18, 0]);
});

test('aborted calls are errors only while a service answers nothing', async () => {
  const { call, problems, client, advance, row } = await operate(await standalone({}));
  let order = 0;
  const abortAfter = async (ms: number) => {
    const abort = new AbortController();
    await call(hang, 0);
    client.request(CODE, { params: order++, signal: abort.signal }).catch(() => {});
    await advance(ms);
    abort.abort();
  };
  for (let round = 0; round < 10; round++) {
    await abortAfter(2000);
    await call(answer, 1, 1000);
  }
  assert.deepEqual([await problems(), (await row()).errorPercent], ['', 0]);
  for (let round = 0; round < 80; round++) await abortAfter(800);
  assert.match(await problems(), /^warning: .*got no answer in time/);
  assert.equal((await row()).errorPercent, 100);
});

test('a rarely called service that misses its deadline is listed until it answers or is no longer called', async () => {
  const { call, problems, advance } = await operate(await standalone({ deadline: '1s' }));
  for (const end of [() => call(answer), () => advance(300_000)]) {
    await call(hang, 5, 90_000);
    assert.match(await problems(), /5 got no answer in time/);
    await end();
    assert.equal(await problems(), '');
  }
});

test('long calls show as latency, and are only information once one has completed', async () => {
  const { call, problems, requests, row } = await operate(await standalone({}));
  await call(hang, 1, 7500, 30_000);
  assert.match(await problems(), /^warning: .*no response/);
  requests[0]!.respond('done', { final: true });
  await call(hang, 1, 7500, 30_000);
  assert.match(await problems(), /^info: .*no response/);
  assert.equal(Math.round(Number((await row()).latencyMs) / 100), 80);
});

test("one service's outage does not hide the errors of another", async () => {
  const system = await MemorySystem.start([{ code: 1 }, { code: 2, name: 'orders' }]);
  system.provider().provide(1, (request) => void request.stale('feed down'));
  system.provider().provide(2, refuse);
  const client = system.client();
  client.subscribe(1, {}, () => {});
  for (let order = 0; order < 15; order++) {
    client.request(2, { params: order }).catch(() => {});
    await system.advance(1000);
  }
  system.server.dispatcher.core.failures.note('timeout');
  const { items } = await ask<Overview>(system.server, { show: 'overview' });
  for (const expected of [/feed down/, /orders/, /HTTP call timed out/]) assert.match(JSON.stringify(items), expected);
});

test('the advice names the one of several providers that throws', async () => {
  const topology = await standalone({ sendHandler: 'roundRobin' });
  await topology.provide(answer);
  const { call, problems, view } = await operate(topology);
  await call(crash, 14);
  const [, broken] = (await view<Answer>('providers')).items;
  assert.equal(/recently at (.*)\. Read/.exec(await problems())?.[1], broken!.name);
});

test('the advice for a failing source is to test it, and a service without responses shows no latency', async () => {
  const sources = { api: { http: 'http://127.0.0.1:1', budget: '10/1s' } };
  const topology = await standalone({ source: { name: 'api', path: '/', once: true } }, { sources });
  const { call, problems, row } = await operate(topology);
  await call(hang, 10);
  assert.match(await problems(), /got no answer in time\. Check the source's .* --try 7/);
  assert.equal(fieldColumn('latencyMs').value(await row()), '-');
});

test('a table is listed while it does not finish loading', async () => {
  const system = await MemorySystem.start([{ code: CODE, name: 'stock', keep: 'lastPerKey', probeAfter: '1h' }]);
  const provider = await system.server.provider(CODE);
  system.client().table(CODE);
  await system.advance(100);
  const [request] = provider.take('REQUEST');
  provider.answer(request!);
  await system.settle();
  const [stream] = system.server.dispatcher.registry.allStreams();
  const after = async (phase: number, ms: number) => {
    stream!.completeness!.report(stream!.upstreams[0]!, phase);
    await system.advance(ms);
    return (await ask<Overview>(system.server, { show: 'overview' })).items.map(({ text }) => text);
  };
  assert.deepEqual(await after(LoadPhase.DECLARED, 50_000), []);
  assert.deepEqual(await after(LoadPhase.LOADING, 11_000), ['the table stock (7) is still loading']);
  assert.deepEqual(await after(LoadPhase.COMPLETE, 1000), []);
});

for (const [keep, noun, cure] of [
  ['last', 'value', 'has not sent the current value'],
  ['lastPerKey', 'table', 'has not completed its table'],
] as const) {
  test(`a ${noun} that a new run does not send is listed with the stream's reason, as a warning after a minute`, async () => {
    const system = await MemorySystem.start([{ code: CODE, name: 'stock', keep, retry: true }]);
    const runs: Parameters<Handler>[0][] = [];
    system.provider().provide(CODE, (run) => void (runs.push(run) === 1 && run.respond(1, { key: 'a' })));
    system.client().subscribe(CODE, {}, () => {});
    await system.advance(100);
    runs[0]!.end({ code: 'REFUSED', retryable: true });
    const problems = async (ms: number) => {
      await system.advance(ms);
      const { items } = await ask<Overview>(system.server, { show: 'overview' });
      const waits = items.filter(({ kind }) => kind === 'incomplete' || kind === 'stale');
      return waits.map(({ severity, text }) => `${severity}: ${text}`);
    };
    assert.deepEqual([await problems(2000), runs.length], [[], 2]);
    const slow = await problems(5000);
    const reason = String((await ask(system.server, { show: 'streams' })).items[0]!.reason);
    assert.ok(reason.includes(cure), reason);
    assert.deepEqual(slow, [`info: the ${noun} stock (7) is still loading, ${reason}`]);
    assert.deepEqual(await problems(60_000), [`warning: the ${noun} stock (7) is still loading, ${reason}`]);
  });
}

test('an oversized table is listed until it fits, and its memory follows it to another entry', async () => {
  const system = await MemorySystem.start([{ code: CODE, name: 'stock', keep: { lastPerKey: 2 } }]);
  const { server } = system;
  system.provider().provide(CODE, (request) => {
    for (const key of 'abc') request.respond(key, { key });
    request.loaded();
  });
  const client = system.client();
  client.table(CODE);
  const problems = async () => {
    await system.advance(120_000);
    const { items } = await ask(server, { show: 'services' });
    assert.equal(items[0]!.retainedBytes, server.dispatcher.core.memory.retained.bytes);
    return (await ask<Overview>(server, { show: 'overview' })).items.map(({ text }) => text);
  };
  assert.deepEqual(await problems(), ['the table stock (7) is incomplete, so new subscribers lack rows']);
  server.dispatcher.reload(configure([{ code: '1-9', name: 'stock', keep: 'lastPerKey' }]), noHandlers);
  assert.deepEqual(await problems(), []);
  void client.close();
  assert.deepEqual(await problems(), []);
});

test('a queue that moves but is behind is listed as information', async () => {
  const system = await startQueueSystem({ name: 'jobs' });
  system.client().consume(QUEUE, { group: 'slow' }, () => system.sleep(20_000));
  const jobs = Array.from({ length: 40 }, () => ({ body: 'job' }));
  await settled(system, system.provider().publishMany(QUEUE, jobs));
  await system.advance(610_000);
  const { state, items } = await settled(system, ask<Overview>(system.server, { show: 'overview' }));
  assert.deepEqual(
    [state, items[0]?.text],
    ['info', 'jobs (4001): group slow is behind, a message has been due for 10 min'],
  );
});

test("a cluster weights each node's error rate and latency, and tolerates a node that reports none", () => {
  const rows = [
    {},
    { recentRequests: 10, recentErrors: 9, errorPercent: 90, recentResponses: 1, latencyMs: 1000 },
    { recentRequests: 90, recentErrors: 0, errorPercent: 0, recentResponses: 9, latencyMs: 100 },
  ];
  const [sum] = summedServices(rows.map((row) => JSON.stringify({ from: 1, to: 1, ...row }))).all(
    undefined as never,
    {},
  );
  assert.deepEqual([sum!.errorPercent, sum!.latencyMs, sum!.retainedBytes], [9, 190, 0]);
});

test('the plan of a lower memory limit and the memory problem name the largest service', async () => {
  const services = [
    { code: 1, name: 'documents', keep: 'last' },
    { code: 2, name: 'prices', keep: 'last' },
  ];
  const system = await MemorySystem.start(services);
  const { dispatcher } = system.server;
  system
    .provider()
    .provide({ from: 1, to: 2 }, (request) => void request.respond('x'.repeat(request.code === 1 ? 10_000 : 1)));
  const client = system.client();
  for (let id = 0; id < 20; id++) client.subscribe(1 + (id % 2), { params: { id } }, () => {});
  await system.advance(1000);
  const plan = (limit: number) =>
    memoryEffects(dispatcher.core, dispatcher.registry, limit)
      .map(({ text }) => text)
      .join();
  assert.equal(plan(200_000), '');
  assert.match(plan(110_000), /: new streams with "keep" may be refused$/);
  assert.match(plan(66_000), /about 5 streams of documents will end/);
  dispatcher.core.memory.setLimit(110_000);
  await system.advance(1000);
  const { items } = await ask<Overview>(system.server, { show: 'overview' });
  assert.match(items[0]!.text, /led by documents \(10\d KiB\) and prices/);
});
