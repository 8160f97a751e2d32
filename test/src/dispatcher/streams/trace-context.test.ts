import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Connection, payload, Session, silentLog, Type } from '@trunkline/proto/internal';
import { Provider } from '@trunkline/publisher/core';
import type { RequestOptions } from '@trunkline/subscriber/core';
import { CENTRE, CODE, standalone, topologies } from '../../support/topologies.js';
import { traceOf } from '../../support/traces.js';

const trace = traceOf(1);

for (const [where, start] of topologies) {
  test(`a handler gets the first caller's trace, and other traces share its run and answer ${where}`, async () => {
    const topology = await start({ cache: '1m', deadline: '1h' });
    const runs = await topology.provide();
    const client = topology.client();
    const answers = [];
    for (const [index, caller] of [client, client, topology.client(), topology.nearClient()].entries()) {
      answers.push(caller.request(CODE, { trace: traceOf(index + 1) }));
      await topology.advance(1000);
    }
    runs[0]!.respond('answer', { final: true });
    await topology.advance(1000);
    answers.push(client.request(CODE, { trace: traceOf(9) }));
    await topology.advance(1000);
    assert.deepEqual(
      runs.map((run) => run.trace),
      [trace],
    );
    for (const answer of answers) assert.equal((await answer).text(), 'answer');
  });

  test(`a retry keeps the trace, and the next call does not inherit it ${where}`, async () => {
    const topology = await start({ retry: true });
    let count = 0;
    const runs = await topology.provide(({ refuse }) => (++count === 1 ? refuse('REFUSED', 'busy', true) : 'answer'));
    const client = topology.client();
    for (const options of [{ trace }, {}]) await Promise.all([client.request(CODE, options), topology.advance(5000)]);
    assert.deepEqual(
      runs.map((run) => run.trace),
      [trace, trace, undefined],
    );
  });

  test(`the trace follows a failover ${where}`, async () => {
    const topology = await start({});
    const first = new Provider();
    first.attach(topology.nearClient().connection);
    const provided = first.provide(CODE, () => {});
    await topology.advance(3000);
    const answer = topology.client().request(CODE, { trace });
    await topology.advance(1000);
    const runs = await topology.provide((run) => run.trace);
    assert.equal(runs.length, 0);
    provided.withdraw();
    await topology.advance(3000);
    assert.deepEqual((await answer).json(), trace);
  });
}

test('a resent request has the trace', async (t) => {
  const topology = await standalone({});
  await topology.provide((run) => run.trace);
  const { sendWritten } = Session.prototype;
  let requests = 0;
  t.mock.method(Session.prototype, 'sendWritten', function (this: Session, ...args: Parameters<typeof sendWritten>) {
    const [{ type, generation }] = args;
    if (type !== Type.REQUEST || !generation || ++requests > 1) sendWritten.apply(this, args);
  });
  const [answer] = await Promise.all([topology.client().request(CODE, { trace }), topology.advance(5000)]);
  assert.deepEqual([answer.json(), requests], [trace, 2]);
});

test('a caller that waits for the next run starts it with its own trace', async () => {
  const topology = await standalone({});
  const runs = await topology.provide();
  const client = topology.client();
  void client.request(CODE, { trace });
  await topology.advance(500);
  void client.request(CODE, { trace: traceOf(2) });
  await topology.advance(1000);
  assert.deepEqual(
    runs.map((run) => run.trace),
    [trace, traceOf(2)],
  );
});

test('invalid and oversized values are dropped, and the call succeeds', async () => {
  const topology = await standalone({});
  const runs = await topology.provide(() => 'answer');
  const client = topology.client();
  const seen = async (given: unknown) => {
    await Promise.all([client.request(CODE, { trace: given } as RequestOptions), topology.advance(100)]);
    return runs.pop()!.trace;
  };
  const { traceparent } = trace;
  const future = `01${traceparent.slice(2)}-more`;
  const longest = `a=${'x'.repeat(256)},b=${'x'.repeat(251)}`;
  for (const given of [null, true, traceparent, {}, { tracestate: 'a=1' }]) assert.equal(await seen(given), undefined);
  for (const invalid of [
    7,
    traceparent.slice(1),
    `${traceparent}-more`,
    `${traceparent}\n`,
    `ff${traceparent.slice(2)}`,
    traceparent.replace('1', 'A'),
    traceparent.replace(/1{32}/, '0'.repeat(32)),
    traceparent.replace(/-1{16}-/, `-${'0'.repeat(16)}-`),
    future.padEnd(513, 'e'),
  ])
    assert.equal(await seen({ ...trace, traceparent: invalid }), undefined, String(invalid));
  for (const tracestate of [7, '', 'a', 'A=1', 'a=é', 'a=\ud800', 'a=1\r\n', 'a=1,'.repeat(33), `${longest}x`])
    assert.deepEqual(await seen({ traceparent, tracestate }), { traceparent }, String(tracestate));
  for (const tracestate of [longest, 'a=1 ,,\t1@b=x y'])
    assert.deepEqual(await seen({ traceparent: future, tracestate, baggage: 'a=1' }), {
      traceparent: future,
      tracestate,
    });

  const unchecked = payload.request.encode({ request: 1000, traceparent, tracestate: `${longest}x` });
  client.connection.session!.send({ type: Type.REQUEST, code: CODE }, unchecked);
  await topology.advance(100);
  assert.deepEqual(runs.pop()!.trace, { traceparent });
});

for (const receiver of ['dispatcher', 'provider']) {
  test(`a trace is dropped if it makes the request too large for the ${receiver}`, async () => {
    const session = receiver === 'dispatcher' ? { maxMessage: '1KiB' } : {};
    const { system, client, advance } = await standalone({ limits: { maxParams: 900 } }, { session });
    const context = system.runtime.context(receiver === 'provider' ? { maxMessage: 1024 } : {});
    const provider = new Provider();
    provider.attach(new Connection({ context, transport: system.network, addresses: [CENTRE], log: silentLog }));
    provider.provideCall(CODE, (call) => call.trace !== undefined);
    const long = { ...trace, tracestate: `a=${'x'.repeat(200)}` };
    const answers = [1, 800].map((length) => client().request(CODE, { params: 'p'.repeat(length), trace: long }));
    await advance(1000);
    assert.deepEqual(
      (await Promise.all(answers)).map((answer) => answer.json()),
      [true, false],
    );
  });
}
