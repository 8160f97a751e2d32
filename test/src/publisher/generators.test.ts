import assert from 'node:assert/strict';
import { EventEmitter, on, once } from 'node:events';
import { PassThrough } from 'node:stream';
import { test } from 'node:test';
import { TrunklineError } from '@trunkline/proto';
import { type Handler, response } from '@trunkline/publisher/core';
import { MemorySystem, record } from '../support/memory-system.js';

async function start(handler: Handler, service: object = {}) {
  const system = await MemorySystem.start([{ code: 1, linger: '0s', ...service }]);
  const provider = system.provider();
  const errors: string[] = [];
  provider.on('error', ({ code }) => errors.push(code));
  provider.provide(1, handler);
  return { system, provider, errors, client: system.client() };
}

/** Returns what one subscriber receives from a handler, followed by the provider's errors. */
async function outcomeOf(handler: Handler): Promise<string[]> {
  const { system, client, errors } = await start(handler);
  const seen = record(client.subscribe(1));
  await system.advance(100);
  return [...seen.filter((line) => line !== 'live'), ...errors];
}

test('each value of a generator or another async iterable is a response', async () => {
  const handlers: Handler[] = [
    async function* () {
      yield* ['a', { b: 1 }];
    },
    function* () {
      yield 'a';
      return { b: 1 };
    },
    async () => new ReadableStream({ start: (to) => [to.enqueue('a'), to.enqueue({ b: 1 }), to.close()] }),
  ];
  for (const handler of handlers) assert.deepEqual(await outcomeOf(handler), ['a', '{"b":1}', 'end COMPLETED']);
  assert.deepEqual(await outcomeOf(() => ['a']), ['["a"]', 'end COMPLETED']);
});

test('response() carries the options of a yielded or returned body', async () => {
  const { system, client } = await start(function* () {
    yield response(1, { key: 'a', attrs: { n: 1 } });
    yield response(undefined, { key: 'a', removed: true });
    return response(2, { tag: 'last' });
  });
  const seen: unknown[] = [];
  client.subscribe(1, {}, (each) => seen.push([each.key, each.tag, each.attrs.n, each.removed, each.final]));
  await system.settle();
  assert.deepEqual(seen, [
    ['a', '', 1, false, false],
    ['a', '', undefined, true, false],
    ['', 'last', undefined, false, true],
  ]);
});

test('a generator that fails refuses or ends its stream, is closed, and the error is reported', async () => {
  let closed = 0;
  const failing = (...values: unknown[]) =>
    outcomeOf(async function* () {
      try {
        yield* values;
        throw new Error('the feed broke');
      } finally {
        closed++;
      }
    });
  assert.deepEqual(await failing('a'), ['a', 'end HANDLER_FAILED', 'HANDLER_FAILED']);
  assert.deepEqual(await failing('a', new Map()), ['a', 'end BODY_INVALID', 'BODY_INVALID']);
  assert.equal(closed, 2);
  const refusing = async function* ({ params }: { params: unknown }) {
    if (params === undefined) throw new TrunklineError('PARAMS_INVALID');
    yield 1;
  };
  assert.deepEqual(await outcomeOf(refusing), ['error PARAMS_INVALID', 'end PARAMS_INVALID']);
});

test('a generator pauses under backpressure and loses nothing', async () => {
  const count = 400;
  let yielded = 0;
  const { system, client } = await start(
    async function* () {
      for (; yielded < count; yielded++) yield new Uint8Array(100_000);
    },
    { overflow: ['block'] },
  );
  const subscription = client.subscribe(1);
  await system.advance(1000);
  assert.ok(yielded > 0 && yielded < count, `${yielded} values`);
  let received = 0;
  subscription.on('message', () => received++);
  await system.advance(5000);
  assert.deepEqual([received, subscription.state], [count, 'ended']);
});

test('a quiet generator is live, and is closed when the last subscriber leaves', async () => {
  const feed = new EventEmitter();
  let closed = 0;
  const quiet: Handler = async function* ({ signal }) {
    try {
      yield await once(feed, 'value', { signal });
    } finally {
      closed++;
    }
  };
  for (const handler of [quiet, () => on(feed, 'value')]) {
    const { system, client, errors } = await start(handler);
    const subscription = client.subscribe(1);
    await system.settle();
    assert.deepEqual([subscription.state, feed.listenerCount('value')], ['live', 1]);
    await subscription.close();
    await system.advance(10);
    assert.deepEqual([closed, feed.listenerCount('value'), errors], [1, 0, []]);
  }
});

test('a generator can end its own subscription', async () => {
  const ending: Handler = function* (subscription) {
    subscription.end();
    yield 'too late';
  };
  assert.deepEqual(await outcomeOf(ending), ['end COMPLETED']);
});

/** Lets a subscriber leave and return after 10 ms, and returns the handler's steps after `time` more. */
async function comeBack(handlerOf: (step: (name: string, ms?: number) => Promise<void>) => Handler, time = 1000) {
  const steps: string[] = [];
  const step = async (name: string, ms = 0) => {
    if (ms > 0) await system.sleep(ms);
    steps.push(name);
  };
  const { system, client } = await start(handlerOf(step));
  const first = client.subscribe(1);
  await system.advance(10);
  await first.close();
  await system.advance(10);
  const second = client.subscribe(1);
  await system.advance(time);
  return { steps, system, client, second };
}

test("a request's new handler starts after the old one's cleanup", async () => {
  const kinds: Parameters<typeof comeBack>[0][] = [
    (step) => () => {
      void step('start');
      return () => step('cleanup', 100);
    },
    (step) => async () => {
      await step('start', 100);
      return () => step('cleanup', 100);
    },
    (step) => async (subscription) => {
      await step('start');
      await once(subscription.signal, 'abort');
      await step('cleanup', 100);
    },
    (step) =>
      async function* ({ signal }) {
        try {
          await step('start');
          yield await once(signal, 'abort');
        } finally {
          await step('cleanup', 100);
        }
      },
  ];
  for (const kind of kinds) assert.deepEqual((await comeBack(kind)).steps, ['start', 'cleanup', 'start']);
});

test('a handler that never returns delays the next one by 4 seconds, and other params not at all', async () => {
  const { steps, system, client } = await comeBack((step) => (subscription) => {
    void step(`start ${subscription.params}`);
    return new Promise(() => {});
  });
  client.subscribe(1, { params: 2 });
  await system.settle();
  assert.deepEqual(steps, ['start undefined', 'start 2']);
  await system.advance(3100);
  assert.equal(steps[2], 'start undefined');
});

test('a new handler does not wait for one that has answered', async () => {
  const { steps } = await comeBack((step) => async (subscription) => {
    void step('start');
    subscription.respond(1, { final: true });
    await step('bookkeeping', 20_000);
  });
  assert.deepEqual(steps, ['start', 'start']);
});

test('a loop that ignores its signal delays the next handler by 4 seconds', async () => {
  const kinds: Parameters<typeof comeBack>[0][] = [
    (step) => async (subscription) => {
      void step('start');
      while (!subscription.signal.aborted) {
        subscription.respond(1);
        await step('poll', 20_000);
      }
    },
    (step) =>
      async function* () {
        yield await step('start');
        await step('poll', 20_000);
      },
  ];
  for (const kind of kinds) {
    const { steps, system } = await comeBack(kind, 3900);
    assert.deepEqual(steps, ['start']);
    await system.advance(200);
    assert.deepEqual(steps, ['start', 'start']);
  }
});

test('a new handler waits for a function that sleeps before its cleanup, however it is registered', async () => {
  const kinds: Parameters<typeof comeBack>[0][] = [
    (step) => async (subscription) => {
      void step('start');
      try {
        subscription.respond(1);
        while (!subscription.over) await step('', 100);
      } finally {
        await step('cleanup');
      }
    },
    (step) => async (subscription) => {
      subscription.respond(await step('start'));
      await step('', 100);
      return () => step('cleanup');
    },
    (step) => async (subscription) => {
      subscription.respond(await step('start'));
      await once(subscription.signal, 'abort');
      await step('cleanup', 100);
    },
  ];
  const wrappers: ((handler: Handler) => Handler)[] = [
    (handler) => handler,
    (handler) => (subscription) => handler(subscription),
    (handler) => handler.bind(undefined),
  ];
  for (const kind of kinds) {
    for (const wrap of wrappers) {
      const { steps } = await comeBack((step) => wrap(kind(step)));
      assert.deepEqual(steps.filter(Boolean), ['start', 'cleanup', 'start']);
    }
  }
});

test('a quiet stream is closed when its subscription ends', async () => {
  let closed = 0;
  const handlers: Handler[] = [
    () => new PassThrough().on('close', () => closed++),
    () => new ReadableStream({ cancel: () => void closed++ }),
  ];
  for (const handler of handlers) {
    closed = 0;
    const { system, client, errors } = await start(handler);
    const subscription = client.subscribe(1);
    await system.settle();
    await subscription.close();
    await system.advance(10);
    await system.advance(10);
    assert.deepEqual([closed, errors], [1, []]);
  }
});

test("an async iterable is streamed, unless it is an API client's page", async () => {
  class Feed {
    async *[Symbol.asyncIterator]() {
      yield 'a';
    }
  }
  const outcome = (fields: object) => outcomeOf(() => Object.assign(new Feed(), fields));
  const paging = { hasNextPage() {}, getNextPage() {} };
  for (const page of [
    { data: [1], has_more: true },
    { data: [], hasMore: false },
    { data: [1], ...paging },
  ])
    assert.deepEqual(await outcome(page), [JSON.stringify(page), 'end COMPLETED']);
  for (const feed of [
    { apiKey: 'secret', symbols: ['A'] },
    { queue: [] },
    { data: [1] },
    { symbols: ['A'], hasMore: true, ...paging },
    { data: [], hasMore: true },
    { data: [1], hasMore: true, push() {} },
  ])
    assert.deepEqual(await outcome(feed), ['a', 'end COMPLETED']);
});

test("a subscription's methods can be destructured, and keep their identity", async () => {
  const handler: Handler = (subscription) => {
    const { respond, loaded, live, end } = subscription;
    assert.deepEqual([respond, end], [subscription.respond, subscription.end]);
    live();
    respond('a', { key: 'a' });
    loaded();
    end();
  };
  assert.deepEqual(await outcomeOf(handler), ['a', 'end COMPLETED']);
});

test('close waits for an asynchronous finally, for at most 5 seconds', async () => {
  for (const [duration, expected] of [
    [100, ['cleanup', 'closed']],
    [8000, ['closed', 'cleanup']],
  ] as const) {
    const steps: string[] = [];
    const { system, client, provider } = await start(async function* ({ signal }) {
      try {
        yield await once(signal, 'abort');
      } finally {
        await system.sleep(duration);
        steps.push('cleanup');
      }
    });
    client.subscribe(1);
    await system.settle();
    void provider.close().then(() => steps.push('closed'));
    await system.advance(9000);
    assert.deepEqual(steps, expected);
  }
});
