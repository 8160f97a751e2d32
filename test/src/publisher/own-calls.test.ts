import assert from 'node:assert/strict';
import { test } from 'node:test';
import { connect as connectProvider, type Provider, TrunklineError } from '@trunkline/publisher';
import { connect, type EndEvent } from '@trunkline/subscriber';
import { InProcessDaemon, quiet } from '../support/in-process-daemon.js';
import { until } from '../support/wait.js';

const [OUTER, INNER, UNSERVED, UNKNOWN] = [1, 2, 3, 999];

test("the error of a handler's own call is reported to the provider, and not sent to its caller", async (t) => {
  const { address } = await InProcessDaemon.start(t, [{ code: '1-3' }]);
  const [provider, client] = [await connectProvider(address, quiet), await connect(address, quiet)];
  t.after(() => Promise.all([provider.close(), client.close()]));
  const calls: [() => Promise<unknown>, string][] = [
    [() => client.request(UNKNOWN), 'UNKNOWN_SERVICE'],
    [() => client.request(INNER), 'REFUSED'],
    [() => client.request(UNSERVED, { timeoutMs: 10 }), 'TIMEOUT'],
    [() => client.request(INNER, { timeoutMs: -1 }), 'OPTION_INVALID'],
    [() => client.request(INNER, { params: { id: Symbol('id') } }), 'PARAMS_INVALID'],
    [() => provider.publish(UNKNOWN, 'job'), 'UNKNOWN_SERVICE'],
    [() => provider.publishMany(UNKNOWN, [{ body: 'job' }]), 'UNKNOWN_SERVICE'],
  ];
  const reported: unknown[] = [];
  provider.on('error', ({ code, cause }) => code === 'HANDLER_FAILED' && reported.push((cause as TrunklineError).code));
  provider.provideCall(OUTER, async ({ params }) => calls[(params as { index: number }).index]![0]());
  provider.provideCall(INNER, () => Promise.reject(new TrunklineError('REFUSED', 'for backends only')));
  for (const [index, [, code]] of calls.entries()) {
    const hidden = { code: 'HANDLER_FAILED', message: 'the handler threw or rejected', retryable: code === 'TIMEOUT' };
    await assert.rejects(client.request(OUTER, { params: { index } }), hidden, code);
  }
  assert.deepEqual(
    reported,
    calls.map(([, code]) => code),
  );
  await assert.rejects(client.request(INNER), { code: 'REFUSED', message: 'for backends only' });
});

/** Ways in which a stream's handler passes on the error of its own call, after it has accepted the request. */
const streams: Record<string, (provider: Provider, call: () => Promise<unknown>) => unknown> = {
  'a table': (provider, call) => provider.provideTable(OUTER, async () => void (await call())),
  'a generator': (provider, call) =>
    provider.provide(OUTER, async function* () {
      yield await call();
    }),
  'end(error)': (provider, call) =>
    provider.provide(OUTER, (subscription) => void call().catch((error) => subscription.end(error))),
};

for (const [what, provide] of Object.entries(streams)) {
  test(`${what} is retried after a retryable inner error, ends after a refusal, and hides both`, async (t) => {
    const outer = { code: OUTER, keep: 'lastPerKey', retry: true };
    const { address } = await InProcessDaemon.start(t, [outer, { code: INNER }]);
    const [provider, client] = [await connectProvider(address, quiet), await connect(address, quiet)];
    t.after(() => Promise.all([provider.close(), client.close()]));
    const reported: string[] = [];
    provider.on('error', ({ code, message }) => code === 'HANDLER_FAILED' && reported.push(message));
    let runs = 0;
    provider.provideCall(INNER, () => {
      throw new TrunklineError('FORBIDDEN', 'ledger 77', { retryable: ++runs === 1 });
    });
    provide(provider, () => client.request(INNER));
    const seen: unknown[] = [];
    const errors: EndEvent[] = [];
    const subscription = client.subscribe(OUTER, {}, () => {});
    subscription.on('status', (...status) => seen.push(status));
    subscription.on('end', (end) => errors.push(end));
    await until(() => errors.length > 0 || runs > 2, 'the stream ends');
    assert.equal(runs, 2);
    const { code, message, retryable } = errors[0]!;
    assert.deepEqual([code, message, retryable], ['REFUSED', 'the provider refused the request', false]);
    assert.doesNotMatch(JSON.stringify(seen), /ledger/);
    assert.equal(reported.filter((text) => text.includes('ledger 77')).length, 2);
  });
}
