// The default timeout of HTTP callers. The sockets are real, and `setTimeout` is mocked.
import assert from 'node:assert/strict';
import { request } from 'node:http';
import { text } from 'node:stream/consumers';
import { type TestContext, test } from 'node:test';
import { setImmediate as turn } from 'node:timers/promises';
import { silentLog } from '@trunkline/proto/internal';
import { Provider } from '@trunkline/publisher/core';
import { HttpServer, httpLimits } from '../../../../../dispatcher/dist/http/index.js';
import { relayTo } from '../../../support/memory-relays.js';
import { CENTRE, CODE, dial, EDGE, standalone } from '../../../support/topologies.js';

const SECOND_EDGE = 'tcp://127.0.0.1:7420';
const CALLS = { serves: 'calls', deadline: '30s' };
const ONCE = { source: { name: 'api', path: '/', once: true }, providers: 'dynamic' };
const HTTP = { address: '127.0.0.1:0', hosts: [], origins: [], linger: 0, ifTaken: 'fail' } as const;

/** Starts a chain of three dispatchers whose provider hangs, and serves HTTP at one of them. */
async function open(t: TestContext, options: object, address: string, isLinked = true) {
  const sources = 'source' in options && {
    sources: { api: { http: 'http://127.0.0.1:1', budget: '1/1s', timeout: '1m' } },
  };
  const { system, advance } = await standalone(options, { ...sources });
  const provider = new Provider();
  provider.attach(dial(system, CENTRE));
  provider.provideCall(CODE, () => new Promise(() => {}));
  await advance(100);
  if (!isLinked) system.network.cut(CENTRE);
  await system.start(EDGE, [{ code: '1-99', providers: [relayTo(CENTRE)] }]);
  await system.start(SECOND_EDGE, [{ code: CODE, deadline: '1s', providers: [relayTo(EDGE)] }]);
  await advance(1000);
  const dispatcher = system.dispatchers.get(address)!;
  const server = await HttpServer.listen(HTTP, dispatcher, silentLog, httpLimits);
  t.after(() => server.close());
  t.mock.timers.enable({ apis: ['setTimeout'] });

  /** Sends a request, and resolves once it is waiting. */
  async function send(path: string) {
    const headers = { 'content-type': 'application/json', 'idempotency-key': 'a' };
    const method = path.startsWith('request') ? 'POST' : 'GET';
    const error = new Promise<string>((resolve) => {
      const url = `${server.address}/services/${CODE}/${path}`;
      request(url, { method, headers, agent: false }, async (response) =>
        resolve(JSON.parse(await text(response)).error.message),
      ).end();
    });
    while (dispatcher.registry.service(CODE)!.subscribers === 0) await turn();
    await advance(100);
    // The dispatchers' clock stands still, so only the HTTP timeout can expire.
    return () => {
      t.mock.timers.runAll();
      t.mock.timers.runAll();
      t.mock.timers.reset();
      return error;
    };
  }
  return { system, advance, send };
}

for (const [options, address, path, expected] of [
  [CALLS, CENTRE, 'request', 36_000],
  [CALLS, CENTRE, 'value?final=true', 36_000],
  [CALLS, CENTRE, 'request?timeout=2s', 2000],
  [CALLS, EDGE, 'request', 36_000],
  [CALLS, SECOND_EDGE, 'request', 36_000],
  [{ cache: '1m', deadline: '30s' }, EDGE, 'value', 36_000],
  [{ serves: 'commands', deadline: '30s', maxWait: '1m' }, CENTRE, 'request', 91_000],
  [{ ...CALLS, deadline: '1s' }, CENTRE, 'request', 10_000],
  [ONCE, CENTRE, 'request', 66_000],
  [ONCE, EDGE, 'request', 66_000],
  [{}, CENTRE, 'request', 10_000],
] as const) {
  test(`${path} at ${address} waits ${expected} ms for a service with ${JSON.stringify(options)}`, async (t) => {
    const { send } = await open(t, options, address);
    const timeOut = await send(path);
    assert.match(await timeOut(), new RegExp(`within ${expected} ms`));
  });
}

test('a request at an edge waits for a deadline that the edge learns afterwards', async (t) => {
  const { system, advance, send } = await open(t, CALLS, EDGE, false);
  const timeOut = await send('request');
  system.network.restore(CENTRE);
  await advance(5000);
  assert.match(await timeOut(), /within 36000 ms/);
});
