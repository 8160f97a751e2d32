import assert from 'node:assert/strict';
import { test } from 'node:test';
import { parseConfiguration } from '@trunkline/dispatcher/internal';
import { CENTRE, CODE, standalone, topologies } from '../../support/topologies.js';
import { SlowService } from './slow-service.js';

const OVERLOAD = { rate: 24 };
const undeclared = { requestWindow: 8 };
const declared = { serves: 'calls', deadline: '30s', concurrency: 8 };

/** Overloads the service, and returns the number of calls that have started directly after a newer one. */
async function overtaken(service: SlowService): Promise<number> {
  const ids: number[] = [];
  service.started.load = ids;
  await service.offer(15, OVERLOAD);
  assert.ok(ids.length > 100);
  return ids.filter((id, index) => id < ids[index - 1]!).length;
}

for (const [kind, options] of Object.entries({ undeclared, declared })) {
  for (const [where, start] of topologies) {
    test(`${kind} calls start in order of arrival under overload, ${where}`, async () => {
      const service = await SlowService.start(await start({ ...options, order: 'arrival' }));
      assert.equal(await overtaken(service), 0);
      assert.deepEqual([...service.errors], ['TIMEOUT']);
    });
  }

  test(`a reload amid an overload changes the order of the queued ${kind} calls`, async () => {
    const topology = await standalone(options);
    const service = await SlowService.start(topology);
    assert.ok((await overtaken(service)) > 0);
    await topology.system.reload(CENTRE, [{ code: CODE, ...options, order: 'arrival' }]);
    await topology.advance(10);
    assert.equal(await overtaken(service), 0);
    await topology.system.reload(CENTRE, [{ code: CODE, ...options }]);
    assert.ok((await overtaken(service)) > 0);
  });
}

test('the order cannot be set for a service without a request queue of its own', () => {
  const parse = (options: object, more = {}) =>
    parseConfiguration(
      Buffer.from(JSON.stringify({ services: [{ code: CODE, order: 'arrival', ...options }], ...more })),
      { baseDirectory: '.' },
    );
  assert.throws(() => parse({ push: true }), /remove "order" or "push"/);
  const sources = { api: { kind: 'http', url: 'http://127.0.0.1:1' } };
  assert.throws(() => parse({ source: { use: 'api', get: '/' } }, { sources }), /remove "order", or use a provider/);
});
