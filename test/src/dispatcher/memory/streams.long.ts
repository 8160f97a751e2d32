import assert from 'node:assert/strict';
import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { type TestContext, test } from 'node:test';
import { connect as connectPublisher } from '@trunkline/publisher';
import { connect } from '@trunkline/subscriber';
import { startDaemon } from '../../support/cli-daemon.js';
import { until } from '../../support/wait.js';

const DOCUMENT = new Uint8Array(2_000_000);

async function start(t: TestContext, more: object = {}) {
  const services = [
    { code: 1, keep: 'last' },
    { code: 2, keep: 'none' },
  ];
  const { address } = await startDaemon(t, { memory: { limit: '256MiB' }, services, ...more });
  const [provider, client, admin] = [await connectPublisher(address), await connect(address), await connect(address)];
  t.after(() => Promise.all([client.close(), admin.close(), provider.close()]));
  const show = async <T>(view: string) => (await admin.request(0, { params: { show: view } })).json() as T;
  const memory = async () => (await show<{ memory: Record<string, number> }>('status')).memory;
  const ends: string[] = [];
  const open = (code: number, id: number) =>
    new Promise((done) =>
      client.subscribe(code, { params: { id } }, () => done('value')).on('end', (end) => done(ends.push(end.code))),
    );
  return { client, provider, show, memory, ends, open };
}

test('near the memory limit, new streams that retain are refused, and one problem names the largest account', async (t) => {
  const { provider, show, ends, open } = await start(t);
  for (const code of [1, 2]) provider.provide(code, (subscription) => void subscription.respond(DOCUMENT));
  for (let id = 0; id < 130 && ends.length === 0; id++) await open(1, id);
  assert.deepEqual([await open(1, 0), await open(2, 0), ends], ['value', 'value', ['LIMIT_EXCEEDED']]);
  const { items } = await show<{ items: { kind: string; text: string }[] }>('overview');
  const texts = items.filter(({ kind }) => kind === 'memory').map(({ text }) => text);
  assert.match(
    texts.join('\n'),
    /^memory is low: new streams are refused.* by retained responses, led by 1 \(\d+ MiB\)$/,
  );
});

test('streams whose values grow beyond the memory limit are ended', async (t) => {
  const { provider, memory, ends, open } = await start(t);
  const growths: (() => unknown)[] = [];
  provider.provide(1, (subscription) => {
    subscription.respond('small');
    growths.push(() => subscription.respond(DOCUMENT));
  });
  await Promise.all(Array.from({ length: 130 }, (_, id) => open(1, id)));
  for (const grow of growths) {
    grow();
    await memory();
  }
  await until(async () => ends.length > 0 && (await memory()).used! <= 256 * 2 ** 20, 'memory is released', 60_000);
  assert.deepEqual(new Set(ends), new Set(['LIMIT_EXCEEDED']));
  assert.ok(ends.length < 110, `${ends.length} streams ended`);
});

test('the process of the sources counts against the limit, and forgets unused values when memory is low', async (t) => {
  const api = createServer((_, response) => response.end(JSON.stringify('x'.repeat(3_000_000)))).listen(0, '127.0.0.1');
  t.after(() => api.close().closeAllConnections());
  await once(api, 'listening');
  const params = { properties: { id: { type: 'integer' } }, required: ['id'] };
  const { client, memory } = await start(t, {
    sources: { api: { http: `http://127.0.0.1:${(api.address() as AddressInfo).port}`, budget: '1000/1s' } },
    services: [{ code: 3, params, linger: '0s', source: { name: 'api', path: '/{id}', every: '1h' } }],
  });
  for (let id = 0; id < 45; id++) {
    const read = async () => {
      const subscription = client.subscribe(3, { params: { id } });
      const messages = subscription[Symbol.asyncIterator]();
      const first = await messages.next().catch(() => undefined);
      await messages.return();
      return first?.done === false;
    };
    await until(read, `document ${id} is served`, 60_000);
  }
  await until(async () => (await memory()).used! < 210 * 2 ** 20, 'memory is released', 60_000);
  assert.ok((await memory()).sources! > 2 ** 24);
});
