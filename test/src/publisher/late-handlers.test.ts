import assert from 'node:assert/strict';
import { once } from 'node:events';
import { test } from 'node:test';
import { silentLog, TrunklineError } from '@trunkline/proto/internal';
import { bind, connect } from '@trunkline/publisher';
import type { Handler, OfferOptions, Provider } from '@trunkline/publisher/core';
import { MemorySystem, record } from '../support/memory-system.js';

const UNLIMITED = { cleanupTimeoutMs: Number.POSITIVE_INFINITY };

async function start(options: OfferOptions = {}, service: object = {}) {
  const system = await MemorySystem.start([{ code: 1, linger: '0s', ...service }]);
  const logged: string[] = [];
  const note = (level: string) => (_: object, text: string) =>
    void logged.push(/signal.*cleanupTimeoutMs/.test(text) ? level : text);
  const log = { ...silentLog, warn: note('warn'), error: note('error') };
  const connecting = connect(system.dial({}, system.server.providerNetwork), { ...options, log });
  await system.settle();
  const client = system.client();
  const visit = async (params?: number) => {
    const subscription = client.subscribe(1, { params });
    await system.advance(10);
    await subscription.close();
    await system.advance(10);
  };
  return { system, provider: await connecting, client, logged, visit };
}

/** Handlers that respond, and then stop only when `pause` resolves. */
const kinds: Record<string, (pause: () => Promise<void>) => Handler> = {
  generator: (pause) =>
    async function* () {
      for (; ; await pause()) yield 'value';
    },
  loop: (pause) => async (subscription) => {
    while (subscription.respond('value')) await pause();
  },
  'cleanup function': (pause) => (subscription) => {
    subscription.respond('value');
    return pause;
  },
};

for (const [kind, handlerOf] of Object.entries(kinds)) {
  test(`a late ${kind} causes a warning, and an error if it ends beside a successor`, async () => {
    for (const successor of ['none', 'gone', 'open', 'other params']) {
      const { system, provider, client, logged, visit } = await start();
      provider.provide(
        1,
        handlerOf(() => system.sleep(8000)),
      );
      await visit();
      await system.advance(3900);
      assert.deepEqual(logged, []);
      await system.advance(200);
      assert.deepEqual(logged, ['warn']);
      if (successor === 'gone') await visit();
      else if (successor !== 'none') client.subscribe(1, successor === 'open' ? {} : { params: 2 });
      await system.advance(5000);
      assert.deepEqual(logged, successor === 'open' ? ['warn', 'error'] : ['warn'], successor);
    }
  });

  test(`the stream is stale while its handler waits for a ${kind}, up to cleanupTimeoutMs`, async () => {
    for (const [options, wait] of [
      [{ cleanupTimeoutMs: 1000 }, 1000],
      [UNLIMITED, 60_000],
    ] as const) {
      const { system, provider, client, logged, visit } = await start(options);
      provider.provide(
        1,
        handlerOf(() => system.sleep(60_000)),
      );
      await visit();
      const seen = record(client.subscribe(1));
      await system.advance(wait - 100);
      assert.deepEqual(seen, ['stale']);
      await system.advance(200);
      assert.deepEqual([seen, logged], [['stale', 'live', 'value'], options === UNLIMITED ? [] : ['warn']]);
    }
  });

  test(`without cleanupTimeoutMs, a request stays pending while its handler waits 4 seconds for a ${kind}`, async () => {
    const { system, provider, client, visit } = await start();
    provider.provide(
      1,
      handlerOf(() => system.sleep(60_000)),
    );
    await visit();
    const seen = record(client.subscribe(1));
    await system.advance(3900);
    assert.deepEqual(seen, []);
    await system.advance(200);
    assert.deepEqual(seen, ['live', 'value']);
  });

  test(`close waits for a ${kind} for a fixed time, whatever cleanupTimeoutMs is`, async () => {
    for (const options of [{}, { cleanupTimeoutMs: 0 }, UNLIMITED]) {
      const { system, provider, client } = await start(options);
      provider.provide(
        1,
        handlerOf(() => system.sleep(60_000)),
      );
      client.subscribe(1);
      await system.advance(10);
      const steps: string[] = [];
      void provider.close().then(() => steps.push('closed'));
      await system.advance(kind === 'loop' ? 3900 : 4900);
      assert.deepEqual(steps, []);
      await system.advance(200);
      assert.deepEqual(steps, ['closed']);
    }
  });
}

test('a handler that stops promptly causes neither a stale stream nor a log line', async () => {
  const { system, provider, client, logged, visit } = await start(UNLIMITED);
  provider.provide(1, async ({ live, signal }) => {
    live();
    await once(signal, 'abort');
    await system.sleep(100);
  });
  await visit();
  const seen = record(client.subscribe(1));
  await system.advance(6000);
  assert.deepEqual([seen, logged], [['live'], []]);
});

test('the warning and the error are each logged once a minute per handler', async () => {
  const { system, provider, client, logged, visit } = await start();
  provider.provide(1, () => () => system.sleep(8000));
  for (let params = 0; params < 10; params++) {
    await visit(params);
    client.subscribe(1, { params });
    await system.advance(9000);
  }
  assert.deepEqual(logged, ['warn', 'error', 'warn', 'error']);
});

test('a handler that has waited can stay quiet, answer, refuse or report an outage', async () => {
  const outcomes: [Handler, string[]][] = [
    [() => {}, ['stale', 'live']],
    [() => true, ['stale', 'live', 'true', 'end COMPLETED']],
    [({ refuse }) => refuse('FORBIDDEN'), ['stale', 'end FORBIDDEN']],
    [() => Promise.reject(new TrunklineError('REFUSED')), ['stale', 'end REFUSED']],
    [({ stale }) => stale('down'), ['stale', 'stale']],
  ];
  for (const [next, expected] of outcomes) {
    const { system, provider, client, logged, visit } = await start(UNLIMITED);
    let calls = 0;
    provider.provide(1, (subscription) => (calls++ === 0 ? () => system.sleep(1000) : next(subscription)));
    await visit();
    const seen = record(client.subscribe(1));
    await system.advance(2000);
    assert.deepEqual([seen, logged], [expected, []]);
  }
});

test('a table is live only with the rows of the handler that has waited', async () => {
  const registrations: ((provider: Provider, cleanup: () => Promise<void>) => unknown)[] = [
    (provider, cleanup) => provider.provideTable(1, (table) => table.replace([['a', 1]]).then(() => cleanup)),
    (provider, cleanup) =>
      provider.provide(1, ({ respond }) => {
        respond(1, { key: 'a' });
        return cleanup;
      }),
  ];
  for (const register of registrations) {
    const { system, provider, client, visit } = await start(UNLIMITED, { keep: 'lastPerKey' });
    register(provider, () => system.sleep(90_000));
    await visit();
    const table = client.table(1);
    const sizes: number[] = [];
    table.on('status', (status) => status === 'live' && sizes.push(table.size));
    await system.advance(80_000);
    assert.match(table.reason, /previous handler/);
    await system.advance(11_000);
    assert.deepEqual(sizes, [1]);
  }
});

test('connect and bind reject an invalid cleanupTimeoutMs', async () => {
  for (const cleanupTimeoutMs of [-1, Number.NaN, 2 ** 31, '4s'] as number[]) {
    const expected = { code: 'OPTION_INVALID', message: /cleanupTimeoutMs/ };
    await assert.rejects(connect([], { cleanupTimeoutMs }), expected);
    await assert.rejects(bind('tcp://127.0.0.1:0', { cleanupTimeoutMs }), expected);
  }
});

test('the deadline applies until the handler that has waited accepts the request', async () => {
  for (const [result, last] of [
    [new Promise(() => {}), 'end TIMEOUT'],
    [undefined, 'live'],
  ] as const) {
    const { system, provider, client, visit } = await start(UNLIMITED, { deadline: '10s' });
    let calls = 0;
    provider.provide(1, () => (calls++ === 0 ? () => system.sleep(1000) : result));
    await visit();
    const seen = record(client.subscribe(1));
    await system.advance(11_000);
    assert.deepEqual(seen, ['stale', last]);
  }
});
