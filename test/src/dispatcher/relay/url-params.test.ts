import assert from 'node:assert/strict';
import { test } from 'node:test';
import { silentLog } from '@trunkline/proto/internal';
import { HttpServer, httpLimits } from '../../../../dispatcher/dist/http/index.js';
import { fitting } from '../../../../dispatcher/dist/protocol/relay/service-facts.js';
import { relayTo } from '../../support/memory-relays.js';
import { CENTRE, CODE, EDGE, standalone } from '../../support/topologies.js';
import { until } from '../../support/wait.js';

const SECOND_EDGE = 'tcp://127.0.0.1:7420';
const HTTP = { address: '127.0.0.1:0', hosts: [], origins: [], linger: 60_000, ifTaken: 'fail' } as const;

const doors = (type: string) => ({ keep: 'last', params: { properties: { door: { type } }, required: ['door'] } });

test("a URL's fields have the types of the current central schema along a chain of edges", async (t) => {
  const { system, provide, advance } = await standalone(doors('integer'));
  await system.start(EDGE, [{ code: '1-99', providers: [relayTo(CENTRE)] }]);
  const edge = await system.start(SECOND_EDGE, [{ code: CODE, providers: [relayTo(EDGE)] }]);
  await provide((run) => void run.respond(run.params as object));
  const server = await HttpServer.listen(HTTP, edge, silentLog, httpLimits);
  t.after(() => server.close());
  const read = async () => {
    let body: unknown;
    const done = fetch(`${server.address}/services/${CODE}/value?params.door=7`).then(async (response) => {
      body = await response.json();
    });
    await until(() => advance(1).then(() => body !== undefined), 'the edge has answered');
    await done;
    return body;
  };
  assert.deepEqual([await read(), await read()], [{ door: 7 }, { door: 7 }]);
  await system.reload(CENTRE, [{ code: CODE, ...doors('string') }]);
  assert.deepEqual(await read(), { door: '7' });
});

test('a large schema takes no room from the other facts', () => {
  const facts = ['x'.repeat(1000), '{}'].map((params, code) => {
    return { from: code, to: code, name: '', serves: '', keep: 'none', size: 0, params };
  });
  assert.deepEqual(
    fitting(facts, 500).map(({ params }) => params),
    ['', '{}'],
  );
});
