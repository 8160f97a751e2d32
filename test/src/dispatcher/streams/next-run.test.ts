// A call is answered only by a run that began after it (docs/calls.md#sharing-runs).
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { test } from 'node:test';
import { payload, singleMessage, Type } from '@trunkline/proto/internal';
import { type Handler, Provider, type Subscription as Run } from '@trunkline/publisher/core';
import { markAsCall } from '@trunkline/publisher/internal';
import { Client } from '@trunkline/subscriber/core';
import { latestOf } from '../../../../subscriber-sdk/dist/live-client.js';
import { relayTo } from '../../support/memory-relays.js';
import { CENTRE, CODE, EDGE, observe, standalone, type Topology, topologies } from '../../support/topologies.js';

const CALLS = { serves: 'calls', deadline: '40s' };
const never = new Promise<void>(() => {});
const silent = () => never;
/** Like a handler of `provideCall`, whose offer says that it answers calls. */
const offered = (): Handler => markAsCall(() => never);
const running = (runs: readonly Run[]): number => runs.filter(({ over }) => !over).length;

/** Returns the text of the answer, or the code of the error. */
const call = (client: Client, options: Parameters<Client['request']>[1] = {}): Promise<string> =>
  client.request(CODE, options).then(
    (message) => message.text(),
    ({ code }) => code,
  );

/** Answers each run with its number, until no further one starts. */
async function finish(runs: readonly Run[], { advance }: Topology): Promise<void> {
  for (let index = 0; index < runs.length; index++) {
    if (!runs[index]!.over) runs[index]!.respond(`run ${index}`, { final: true });
    await advance(300);
  }
}

const disconnect = ({ connection }: Client) => connection.session!.close('SESSION_LOST', 'cut', true);

/** Like `useValue` after `refetch()`. */
function refetch(client: Client): () => unknown {
  const table = latestOf(client, CODE, undefined, { decode: (message) => message.text() }, true);
  return () => [...table.values()].at(-1);
}

/** Sends `perStep` equal calls from 20 clients in each step. Returns the number of runs, old answers and failures. */
async function load(topology: Topology, terms: { duration: number; step: number; steps: number; perStep: number }) {
  const { duration, step, steps, perStep } = terms;
  const clients = Array.from({ length: 20 }, () => topology.client());
  const seen = { runs: 0, old: 0, failed: 0 };
  let [now, calls, open] = [0, 0, 0];
  const started: { run: Run; at: number; after: number }[] = [];
  const runs = await topology.provide((run) => {
    started.push({ run, at: now, after: calls });
    return never;
  });
  for (; now < step * steps || open > 0; now += step) {
    for (let count = 0; count < perStep && now < step * steps; count++) {
      const number = ++calls;
      open++;
      void call(clients[number % clients.length]!, { timeoutMs: 45_000 }).then((answer) => {
        open--;
        if (Number.isNaN(Number(answer))) seen.failed++;
        else if (Number(answer) < number) seen.old++;
      });
    }
    await topology.advance(step);
    for (const { run, at, after } of started)
      if (!run.over && now + step - at >= duration) run.respond(after, { final: true });
  }
  return { ...seen, runs: runs.length };
}

test('a burst of 1,000 equal calls has at most three runs', async () => {
  const { runs, ...wrong } = await load(await standalone(CALLS), { duration: 100, step: 1, steps: 50, perStep: 20 });
  assert.deepEqual(wrong, { old: 0, failed: 0 });
  assert.ok(runs <= 3, `${runs} runs`);
});

for (const [where, start] of topologies) {
  test(`200 equal calls a second have at most 55 runs in 5 seconds ${where}`, async () => {
    const { runs, ...wrong } = await load(await start(CALLS), { duration: 100, step: 10, steps: 500, perStep: 2 });
    assert.deepEqual(wrong, { old: 0, failed: 0 });
    assert.ok(runs <= 55, `${runs} runs`);
  });

  test(`no caller of a 30-second handler times out after 45 seconds ${where}`, async () => {
    const terms = { duration: 30_000, step: 300, steps: 100, perStep: 10 };
    const { runs, ...wrong } = await load(await start(CALLS), terms);
    assert.deepEqual(wrong, { old: 0, failed: 0 });
    assert.ok(runs <= 31, `${runs} runs`);
  });

  for (const [kind, service] of Object.entries({ declared: CALLS, undeclared: {}, retained: { keep: 'last' } })) {
    test(`callers that arrive during a ${kind} run share the next, which starts at its end ${where}`, async () => {
      const topology = await start(service);
      const { provide, client, advance } = topology;
      const [same, other] = [client(), client()];
      const runs = await provide(silent);
      const answers = [];
      for (const caller of [same, same, other, same]) {
        answers.push(call(caller));
        await advance(150);
      }
      assert.equal(runs.length, 1);
      await finish(runs, topology);
      assert.deepEqual(await Promise.all(answers), ['run 0', 'run 1', 'run 1', 'run 1']);
    });

    test(`a ${kind} run that hangs delays later callers by one second ${where}`, async () => {
      const { provide, client, advance } = await start(service);
      const [first, second] = [client(), client()];
      const runs = await provide(silent);
      void call(first);
      await advance(200);
      const later = call(second);
      await advance(700);
      assert.equal(runs.length, 1);
      await advance(400);
      runs[1]!.respond('new', { final: true });
      await advance(300);
      assert.equal(await later, 'new');
    });

    for (const isAlone of [true, false]) {
      test(`a resend rejoins its ${kind} run ${isAlone ? 'that has no other caller' : 'among others'} ${where}`, async () => {
        const topology = await start(service);
        const { provide, client, advance } = topology;
        const [caller, other] = [client(), client()];
        const runs = await provide(silent);
        if (!isAlone) void call(other);
        await advance(300);
        const answer = call(caller);
        await advance(2000);
        if (!isAlone) void call(other);
        for (let count = 0; count < 2; count++) {
          disconnect(caller);
          await advance(3000);
        }
        await finish(runs, topology);
        assert.deepEqual([await answer, runs.length], isAlone ? ['run 0', 1] : ['run 1', 3]);
      });
    }
  }

  test(`a call made while its client reconnects does not share an earlier request ${where}`, async () => {
    const topology = await start(CALLS);
    const caller = topology.client();
    const runs = await topology.provide(silent);
    const answers = [call(caller)];
    await topology.advance(500);
    disconnect(caller);
    answers.push(call(caller));
    await topology.advance(5000);
    await finish(runs, topology);
    assert.deepEqual(await Promise.all(answers), ['run 0', 'run 1']);
  });

  test(`a run that waits never starts if its callers leave ${where}`, async () => {
    const { provide, client, advance } = await start(CALLS);
    const caller = client();
    const runs = await provide(silent);
    void call(caller);
    await advance(200);
    void call(caller, { timeoutMs: 300 });
    await advance(5000);
    assert.equal(runs.length, 1);
  });

  test(`one slow request takes half of the concurrency ${where}`, async () => {
    const { provide, client, advance } = await start({ ...CALLS, concurrency: 4 });
    const caller = client();
    const runs = await provide(({ params }) => (params === undefined ? never : 'quick'));
    const quick = [];
    for (let id = 0; id < 20; id++) {
      void call(caller);
      quick.push(call(caller, { params: { id }, timeoutMs: 400 }));
      await advance(500);
    }
    assert.deepEqual([new Set(await Promise.all(quick)), running(runs)], [new Set(['quick']), 2]);
  });

  test(`a hung run that holds a lock is cancelled when its callers have left ${where}`, async () => {
    const { provide, client, advance } = await start({});
    let unlocked: Promise<unknown> | undefined;
    await provide(async ({ signal }) => {
      unlocked ??= once(signal, 'abort');
      await unlocked;
      return 'back';
    });
    const [caller, answers] = [client(), [] as Promise<string>[]];
    for (let count = 0; count < 8; count++) {
      answers.push(call(caller, { timeoutMs: 2000 }));
      await advance(600);
    }
    assert.deepEqual(await Promise.all(answers.slice(-3)), ['back', 'back', 'back']);
  });

  for (const [kind, service, handler] of [
    ['declares', CALLS, () => silent],
    ['offers', {}, offered],
  ] as const) {
    const provide = async (topology: Topology) => {
      const runs: Run[] = [];
      const provider = new Provider();
      provider.attach(topology.nearClient().connection);
      const record: Handler = (run) => runs.push(run) && handler()(run);
      provider.provide(CODE, kind === 'offers' ? markAsCall(record) : record);
      await topology.advance(3000);
      return runs;
    };

    test(`subscribers share one run of a service that ${kind} calls, and a caller gets the next ${where}`, async () => {
      const topology = await start(service);
      const { client, advance } = topology;
      const runs = await provide(topology);
      const first = observe(client().subscribe(CODE));
      await advance(500);
      const answer = call(client());
      await advance(2000);
      const second = observe(client().subscribe(CODE));
      await advance(500);
      assert.equal(runs.length, 2);
      await finish(runs, topology);
      assert.deepEqual([await answer, first.includes('run 0'), second.includes('run 0')], ['run 1', true, true]);
    });

    test(`a refetch gets the next run of a service that ${kind} calls ${where}`, async () => {
      const topology = await start(service);
      const runs = await provide(topology);
      observe(topology.client().subscribe(CODE));
      await topology.advance(500);
      const value = refetch(topology.client());
      await topology.advance(2000);
      await finish(runs, topology);
      assert.deepEqual([value(), runs.length], ['run 1', 2]);
    });

    test(`a refetch does not join an accepted run of a service that ${kind} calls ${where}`, async () => {
      const topology = await start(service);
      const { client, advance } = topology;
      const runs = await provide(topology);
      const values = [];
      for (let count = 0; count < 3; count++) {
        values.push(refetch(client()));
        await advance(2000);
        runs.at(-1)!.respond('progress');
        await advance(300);
      }
      await finish(runs, topology);
      assert.deepEqual(
        values.map((value) => value()),
        ['run 0', 'run 1', 'run 2'],
      );
    });
  }

  test(`a refetch joins an endless stream ${where}`, async () => {
    const { provide, client, advance } = await start({ keep: 'last' });
    const runs = await provide(silent);
    observe(client().subscribe(CODE));
    await advance(300);
    const values = [refetch(client())];
    await advance(300);
    runs[0]!.respond('value');
    await advance(300);
    values.push(refetch(client()));
    await advance(300);
    assert.deepEqual([values.map((value) => value()), runs.length], [['value', 'value'], 1]);
  });

  test(`a caller waits for the end of a subscribed stream that may be endless ${where}`, async () => {
    const topology = await start({});
    const { provide, client, advance } = topology;
    const runs = await provide(silent);
    observe(client().subscribe(CODE));
    await advance(500);
    const answer = call(client());
    await advance(5000);
    const later = observe(client().subscribe(CODE));
    await advance(500);
    assert.equal(runs.length, 1);
    await finish(runs, topology);
    assert.deepEqual([await answer, later.includes('run 0')], ['run 1', true]);
  });

  test(`a subscriber joins the run of a caller ${where}`, async () => {
    const topology = await start({});
    const runs = await topology.provide(silent);
    const answer = call(topology.client());
    await topology.advance(500);
    const lines = observe(topology.client().subscribe(CODE));
    await topology.advance(2000);
    await finish(runs, topology);
    assert.deepEqual([await answer, lines.includes('run 0'), runs.length], ['run 0', true, 1]);
  });

  test(`callers join the run in progress of a service with a cache ${where}`, async () => {
    const topology = await start({ ...CALLS, cache: '1ms' });
    const runs = await topology.provide(silent);
    const answers = [];
    for (let count = 0; count < 3; count++) {
      answers.push(call(topology.client()));
      await topology.advance(1500);
    }
    await finish(runs, topology);
    assert.deepEqual(await Promise.all(answers), ['run 0', 'run 0', 'run 0']);
  });
}

test('half of an odd concurrency is rounded up', async () => {
  const { provide, client, advance } = await standalone({ ...CALLS, concurrency: 3 });
  const [caller, runs] = [client(), await provide(silent)];
  for (let count = 0; count < 4; count++) {
    void call(caller);
    await advance(1500);
  }
  assert.equal(running(runs), 2);
});

test('a stopping dispatcher starts and answers a run that waits for the previous one', async () => {
  const topology = await standalone(CALLS);
  const { provide, client, advance, system } = topology;
  const [caller, runs] = [client(), await provide(silent)];
  const first = call(caller);
  await advance(100);
  const second = call(caller);
  await advance(100);
  void system.dispatchers.get(CENTRE)!.stop();
  await advance(100);
  await finish(runs, topology);
  assert.equal(runs.length, 2);
  assert.deepEqual([await first, await second], ['run 0', 'run 1']);
});

test('a stopping dispatcher does not wait for a value that was read at an edge', async () => {
  const service = { keep: 'last', linger: '30s' };
  const { system, provide, advance } = await standalone(service);
  const runs = await provide(silent);
  await system.start(EDGE, [{ code: CODE, ...service, providers: [relayTo(CENTRE)] }]);
  const { session } = await system.peer(EDGE);
  session.send({ type: Type.REQUEST, code: CODE }, payload.request.encode({ request: 1, call: true }));
  await advance(200);
  runs[0]!.respond('open');
  await advance(200);
  let hasStopped = false;
  void system.dispatchers
    .get(CENTRE)!
    .stop()
    .then(() => (hasStopped = true));
  await advance(1000);
  assert.ok(hasStopped);
});

test('a run that waits for the previous one is not listed as lacking a provider', async () => {
  const { provide, client, advance } = await standalone(CALLS);
  await provide(silent);
  for (let count = 0; count < 2; count++) {
    void call(client());
    await advance(100);
  }
  const shown = ['overview', 'streams'].map((show) => client().request(0, { params: { show } }));
  await advance(100);
  const [problems, streams] = (await Promise.all(shown)).map((answer) => answer.text());
  assert.doesNotMatch(problems!, /no provider/);
  assert.match(streams!, /waiting for the previous run/);
});

test('the run of a lost caller of an undeclared service is cancelled after 10 seconds', async () => {
  const { system, provide, advance } = await standalone({});
  const runs = await provide(silent);
  const caller = new Client(system.dial(CENTRE));
  void call(caller);
  await advance(100);
  system.network.links(CENTRE).at(-1)!.cut();
  await advance(9000);
  assert.equal(running(runs), 1);
  await advance(2000);
  assert.equal(running(runs), 0);
});

test('an edge rejoins the runs of its callers after its link has broken', async () => {
  for (const service of [CALLS, {}]) {
    const topology = await standalone(service);
    const { system, provide, advance } = topology;
    const runs = await provide(silent);
    await system.start(EDGE, [{ code: CODE, providers: [relayTo(CENTRE)] }]);
    const [caller, answers] = [new Client(system.dial(EDGE)), [] as Promise<string>[]];
    for (let count = 0; count < 3; count++) {
      answers.push(call(caller));
      await advance(1500);
    }
    system.network.links(CENTRE).at(-1)!.cut();
    await advance(2000);
    system.network.restore(CENTRE);
    await advance(3000);
    await finish(runs, topology);
    assert.deepEqual([await Promise.all(answers), runs.length], [['run 0', 'run 1', 'run 2'], 3]);
  }
});

test('an edge does not take a run that waits at its first upstream dispatcher for a missing provider', async () => {
  const OTHER = 'tcp://127.0.0.1:7420';
  const topology = await standalone({ ...CALLS, concurrency: 1 });
  const { system, provide, nearClient, advance } = topology;
  const runs = await provide(silent);
  await system.start(OTHER, [{ code: CODE, ...CALLS }]);
  const standby = new Provider();
  standby.attach(system.dial(OTHER));
  standby.provideCall(CODE, () => 'standby');
  await system.start(EDGE, [{ code: CODE, providers: [relayTo(CENTRE), relayTo(OTHER)] }]);
  void call(nearClient());
  await advance(200);
  const answers = [call(new Client(system.dial(EDGE)))];
  await advance(2000);
  answers.push(call(new Client(system.dial(EDGE))));
  await advance(8000);
  await finish(runs, topology);
  assert.deepEqual(await Promise.all(answers), ['run 1', 'run 1']);
});

test('a deadline that is missed at the standby of an edge does not block later calls', async () => {
  const OTHER = 'tcp://127.0.0.1:7420';
  const service = { deadline: '15s', cache: '2s' };
  const { system, provide, advance } = await standalone(service);
  const runs = await provide(silent);
  await system.start(OTHER, [{ code: CODE, ...service }]);
  await system.start(EDGE, [{ code: CODE, ...service, providers: [relayTo(OTHER), relayTo(CENTRE)] }]);
  const caller = new Client(system.dial(EDGE));
  const first = call(caller);
  await advance(20_000);
  const second = call(caller);
  await advance(3000);
  assert.equal(runs.length, 2);
  runs[1]!.respond('second', { final: true });
  await advance(100);
  assert.deepEqual([await first, await second], ['TIMEOUT', 'second']);
});

test('after an invalidation at the central dispatcher, no caller at an edge joins the earlier run', async () => {
  const topology = await standalone({ ...CALLS, cache: '1m' });
  const { system, provide, nearClient, advance } = topology;
  const runs = await provide((run) => run.respond('progress') && never);
  await system.start(EDGE, [{ code: CODE, providers: [relayTo(CENTRE)] }]);
  const [caller, operator] = [new Client(system.dial(EDGE)), nearClient()];
  const answers = [call(caller)];
  await advance(2000);
  await Promise.all([operator.request(0, { params: { do: 'invalidate', code: CODE } }), advance(10)]);
  answers.push(call(caller));
  await advance(100);
  await finish(runs, topology);
  assert.deepEqual(await Promise.all(answers), ['run 0', 'run 1']);
});

test('a service at maxStreams still answers equal calls, one run at a time', async () => {
  const topology = await standalone({ ...CALLS, limits: { maxStreams: 1 } });
  const { provide, client, advance } = topology;
  const [runs, caller, answers] = [await provide(silent), client(), [] as Promise<string>[]];
  for (const params of [1, 1, 2, 1]) {
    answers.push(call(caller, { params }));
    await advance(2000);
  }
  assert.equal(runs.length, 1);
  await finish(runs, topology);
  assert.deepEqual(await Promise.all(answers), ['run 0', 'run 1', 'LIMIT_EXCEEDED', 'run 1']);
});

test('with the order of arrival, a repeated call is not overtaken while it waits', async () => {
  const topology = await standalone({ ...CALLS, concurrency: 1, order: 'arrival' });
  const [runs, caller] = [await topology.provide(silent), topology.client()];
  for (const params of [20, 20, 25]) {
    void call(caller, { params });
    await topology.advance(100);
  }
  await finish(runs, topology);
  assert.deepEqual(
    runs.map(({ params }) => params),
    [20, 20, 25],
  );
});

for (const [change, services, expected, count] of [
  ['renames the service', [{ code: CODE, ...CALLS, concurrency: 1, name: 'other' }], ['run 0', 'run 1'], 1],
  ['moves the code to a range', [{ code: '1-9', ...CALLS, concurrency: 1 }], ['run 0', 'run 1'], 1],
  ['raises the concurrency', [{ code: CODE, ...CALLS, concurrency: 4 }], ['run 0', 'run 1'], 2],
  ['adds a cache', [{ code: CODE, ...CALLS, concurrency: 1, cache: '1m' }], ['run 0', 'run 0'], 1],
  ['removes the declaration', [{ code: CODE }], ['run 0', 'run 1'], 2],
  ['removes the service', [{ code: 8 }], ['SERVICE_REMOVED', 'SERVICE_REMOVED'], 1],
] as const) {
  test(`a run that waits follows a reload that ${change}`, async () => {
    const topology = await standalone({ ...CALLS, concurrency: 1 });
    const { system, provide, client, advance } = topology;
    const [runs, caller, answers] = [await provide(silent), client(), [] as Promise<string>[]];
    for (let count = 0; count < 2; count++) {
      answers.push(call(caller));
      await advance(2000);
    }
    await system.reload(CENTRE, [...services]);
    await advance(10);
    assert.equal(runs.length, count);
    await finish(runs, topology);
    assert.deepEqual(await Promise.all(answers), expected);
    assert.deepEqual([system.dispatchers.get(CENTRE)!.registry.streamCount, system.errors.get(CENTRE)], [0, []]);
  });
}

test('the narrowest offer of a code says whether it is a call', async () => {
  const { system, client, advance } = await standalone({});
  const provider = new Provider();
  provider.attach(system.dial(CENTRE));
  provider.provideCall({ from: 1, to: 9 }, silent);
  const endless = provider.provide(CODE, silent);
  const handlersAfterRefetch = async () => {
    observe(client().subscribe(CODE));
    await advance(100);
    refetch(client());
    await advance(2000);
    return provider.subscriptionsOf(CODE);
  };
  assert.equal(await handlersAfterRefetch(), 1);
  await endless.withdraw();
  await advance(5000);
  assert.equal(await handlersAfterRefetch(), 2);
});

test('a client that adds a caller to a sent request is told to give it a request of its own', async () => {
  const { system, provide, advance } = await standalone(CALLS);
  await provide(silent);
  const peer = await system.peer(CENTRE);
  peer.session.send({ type: Type.REQUEST, code: CODE }, payload.request.encode({ request: 1, call: true }));
  peer.session.send({ type: Type.SYNC, code: CODE, line: 1, sequence: 5 });
  await advance(100);
  assert.deepEqual(
    peer.take('DETACH').map(({ line }) => line),
    [1],
  );
});

test('the call of a 1.5.0 edge, which subscribers may share, gets the next run only of a known call', async () => {
  for (const [service, expected] of [
    [{}, 1],
    [CALLS, 2],
  ] as const) {
    const { system, provide, nearClient, advance } = await standalone(service);
    const runs = await provide(silent);
    void call(nearClient());
    const edge = await system.peer(CENTRE);
    edge.session.send({ type: Type.ROUTES });
    edge.session.send({ type: Type.REQUEST, code: CODE }, payload.request.encode({ request: 1, call: true }));
    await advance(3000);
    runs.at(-1)!.respond('tick');
    await advance(100);
    assert.deepEqual([runs.length, edge.take('RESPONSE').length], [expected, 1]);
  }
});

test('the fields that select a run survive both encoders and decoders', () => {
  const fields = { call: true, nextRun: true, stream: Uint8Array.of(1, 2, 3) };
  const terms = { filter: '', returnHandler: '', group: '', rate: 0, overflow: '' };
  const start = { from: 0, sequence: 0, epoch: new Uint8Array(0) };
  for (const each of [fields, { ...fields, refetch: true }]) {
    const { bytes, length } = payload.writeRequest(1, '', { ...terms, ...each }, start);
    for (const body of [bytes.slice(0, length), payload.request.encode({ request: 1, start, ...each })]) {
      const read = payload.readPayload(payload.keyedRequest, singleMessage({ type: Type.REQUEST }, body), 0);
      for (const { call, nextRun, refetch, stream } of [read, payload.request.decode(body)])
        assert.deepEqual({ call, nextRun, stream: Uint8Array.from(stream!), ...(refetch && { refetch }) }, each);
    }
  }
});
