import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { Overview } from '@trunkline/dispatcher/internal';
import { TrunklineError } from '@trunkline/proto';
import type { Handler } from '@trunkline/publisher/core';
import { CODE, standalone, type Topology, topologies } from '../../support/topologies.js';

const WARNING = 'a service answers almost nothing';
const answer = async () => 'ok';
const failWith = (code: 'REFUSED' | 'FORBIDDEN' | 'PARAMS_INVALID' | 'HANDLER_FAILED') => () =>
  Promise.reject(new TrunklineError(code));
const refuse = failWith('REFUSED');

async function operate(topology: Topology) {
  let handler: Handler = answer;
  let order = 0;
  const requests = await topology.provide((request) => handler(request));
  const client = topology.client();
  await topology.advance(1000);
  return {
    client,
    requests,
    use(next: Handler) {
      handler = next;
    },
    async call(next: Handler, count: number, apartMs = 100) {
      handler = next;
      for (let index = 0; index < count; index++) {
        client.request(CODE, { params: { order: order++ } }).catch(() => {});
        await topology.advance(apartMs);
      }
    },
    async listed() {
      const shown = client.request(0, { params: { show: 'overview' } });
      await topology.advance(500);
      const { items } = (await shown).json() as Overview;
      return items.filter(({ kind }) => kind === 'errors').map(({ severity, text }) => `${severity}: ${text}`);
    },
  };
}

for (const [where, start] of topologies) {
  for (const code of ['REFUSED', 'FORBIDDEN', 'PARAMS_INVALID', 'HANDLER_FAILED'] as const) {
    test(`a service is listed once 20 requests have failed with ${code}, ${where}`, async () => {
      const { call, listed } = await operate(await start({}));
      await call(failWith(code), 19);
      assert.deepEqual(await listed(), []);
      await call(failWith(code), 1);
      const [problem, ...others] = await listed();
      const severity = code === 'HANDLER_FAILED' ? 'warning' : 'info';
      assert.match(
        problem!,
        new RegExp(`^${severity}: .* answers almost nothing: 20 of 20 recent \\w+ failed.* ${code}$`),
      );
      assert.deepEqual(others, []);
    });
  }

  test(`a service is listed at 90% of errors, but not below, ${where}`, async () => {
    const { call, listed } = await operate(await start({}));
    await call(answer, 5);
    await call(refuse, 44);
    assert.deepEqual(await listed(), []);
    await call(refuse, 1);
    assert.equal((await listed()).length, 1);
    await call(answer, 1);
    assert.deepEqual(await listed(), []);
  });

  test(`expectRefusals exempts refusals, but no other errors, ${where}`, async () => {
    const options = { expectRefusals: true };
    const topology = await start(options, options);
    const { call, listed } = await operate(topology);
    await call(refuse, 30);
    assert.deepEqual(await listed(), []);
    await topology.advance(70_000);
    await call(failWith('HANDLER_FAILED'), 20);
    assert.equal((await listed()).length, 1);
  });

  test(`refusals are a warning only if expectRefusals is false, even beside a fault, ${where}`, async () => {
    for (const [options, expected] of [
      [{}, /^info: /],
      [{ expectRefusals: false }, /^warning: /],
    ] as const) {
      const { call, listed } = await operate(await start(options, options));
      await call(refuse, 30);
      await call(failWith('HANDLER_FAILED'), 1);
      assert.match((await listed())[0]!, expected);
    }
  });

  test(`streams that fail after their first response are listed, ${where}`, async () => {
    const topology = await start({});
    const { client, use, listed } = await operate(topology);
    use((request) => request.respond('placeholder') && refuse());
    for (let id = 0; id < 20; id++) client.subscribe(CODE, { params: { id } }, () => {}).on('error', () => {});
    await topology.advance(1000);
    assert.match((await listed())[0]!, /20 of 20 recent/);
  });

  test(`a provider that ends its old streams with an error is listed, ${where}`, async () => {
    const topology = await start({ probeAfter: '0s' });
    const { client, requests, use, listed } = await operate(topology);
    use((request) => void request.respond('first'));
    for (let id = 0; id < 25; id++) client.subscribe(CODE, { params: { id } }, () => {}).on('error', () => {});
    await topology.advance(120_000);
    requests.shift()!.end({ code: 'FORBIDDEN' });
    await topology.advance(100);
    assert.deepEqual(await listed(), []);
    for (const request of requests) request.end({ code: 'FORBIDDEN' });
    await topology.advance(100);
    assert.match((await listed())[0]!, /^info: .*recent streams failed/);
  });
}

test('the warning is logged at once, and at most every 5 minutes', async () => {
  const topology = await standalone({});
  const { call } = await operate(topology);
  const logged = () => topology.system.warnings.filter((message) => message === WARNING).length;
  await call(refuse, 19);
  assert.equal(logged(), 0);
  await call(refuse, 1);
  assert.equal(logged(), 1);
  await call(refuse, 290, 1000);
  assert.equal(logged(), 1);
  await call(refuse, 20, 1000);
  assert.equal(logged(), 2);
});

test('a rarely used service is judged by the last hour, and leaves the list 5 minutes after its last error', async () => {
  const topology = await standalone({});
  const { call, listed } = await operate(topology);
  await call(refuse, 20, 120_000);
  assert.equal((await listed()).length, 1);
  await topology.advance(185_000);
  assert.deepEqual(await listed(), []);
});

test('earlier successes do not hide a service that has refused everything for a minute', async () => {
  const { call, listed } = await operate(await standalone({}));
  await call(answer, 200);
  await call(refuse, 70, 1000);
  assert.equal((await listed()).length, 1);
});

test("the dispatcher's own refusals of params count", async () => {
  const { call, listed, requests } = await operate(await standalone({ params: { type: 'array' } }));
  await call(answer, 20);
  assert.match((await listed())[0]!, /20 of 20 recent requests failed, the latest with PARAMS_INVALID/);
  assert.equal(requests.length, 0);
});

test("one user's denials and limits do not list a service", async () => {
  for (const more of [{ restrict: { [CODE]: 'params.order < 0' } }, { limits: { maxStreams: 1 } }]) {
    const roles = { user: { subscribe: 'all', provide: 'all', admin: ['view'], ...more } };
    const topology = await standalone({}, { access: { roles, anonymous: 'user' } });
    const { call, listed, requests } = await operate(topology);
    await call(() => new Promise(() => {}), 30, 10);
    assert.ok(requests.length <= 1);
    assert.deepEqual(await listed(), []);
  }
});

test('a busy service whose traffic has moved elsewhere leaves the list after a minute', async () => {
  const topology = await standalone({});
  const { call, listed } = await operate(topology);
  await call(refuse, 200, 1000);
  await topology.advance(55_000);
  assert.equal((await listed()).length, 1);
  await topology.advance(5000);
  assert.deepEqual(await listed(), []);
});

test("an edge's timeouts at a central dispatcher without a provider list only the edge", async () => {
  const relay = await new Map(topologies).get('through a relay')!({});
  const [atEdge, atCentre] = [relay.client(), relay.nearClient()];
  await relay.advance(3000);
  for (let order = 0; order < 30; order++) atEdge.request(CODE, { params: { order }, timeoutMs: 8000 }).catch(() => {});
  await relay.advance(9000);
  const shown = [atEdge, atCentre].map((client) => client.request(0, { params: { show: 'overview' } }));
  await relay.advance(500);
  const lists = (await Promise.all(shown)).map((each) => (each.json() as Overview).items);
  assert.deepEqual(
    lists.map((items) => items.some(({ kind }) => kind === 'errors')),
    [true, false],
  );
});
