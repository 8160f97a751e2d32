import assert from 'node:assert/strict';
import { test } from 'node:test';
import { connect as connectProvider, TrunklineError } from '@trunkline/publisher';
import { connect } from '@trunkline/subscriber';
import { InProcessDaemon, quiet } from '../support/in-process-daemon.js';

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
