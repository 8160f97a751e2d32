import assert from 'node:assert/strict';
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { parseConfiguration, SourcesFile } from '@trunkline/dispatcher/internal';
import { ADA, BOB, Shop, USERS } from '../dispatcher/per-user/shop.js';
import { temporaryFolder } from '../support/cli-daemon.js';
import { trunkline } from '../support/command.js';
import { until } from '../support/wait.js';
import { RecordingSubscription } from './simulated-api.js';

const budget = '100/1s';

/** Answers each request with its path and its number. */
async function startApi(t: TestContext) {
  const paths: string[] = [];
  const server = createServer(({ url = '' }, response) => {
    response.setHeader('content-type', 'application/json').end(JSON.stringify(`${url} ${paths.push(url)}`));
  }).listen(0, '127.0.0.1');
  t.after(() => server.close().closeAllConnections());
  await once(server, 'listening');
  return { paths, sources: { api: { http: `http://127.0.0.1:${(server.address() as AddressInfo).port}`, budget } } };
}

const source = { name: 'api', path: '/orders/{user}', every: '1h' };
const perUser = [{ code: 1, perUser: true, source }];
const params = { type: 'object', properties: { user: { type: 'string' } }, required: ['user'] };

test("a source's template has the user, and a command reads it from its environment", async (t) => {
  const { sources } = await startApi(t);
  const command = [process.execPath, '-p', 'process.env.TRUNKLINE_PARAMS'];
  const shop = await Shop.start(t, [...perUser, { code: 2, perUser: true, source: { command, every: '1h' } }], {
    sources,
  });
  for (const [index, [token, user]] of USERS.entries())
    assert.equal(await shop.fetch(token, '/services/1/value'), `"/orders/${encodeURIComponent(user)} ${index + 1}"`);
  assert.deepEqual(JSON.parse(await shop.fetch(BOB, '/services/2/value')), { user: 'bob' });
});

test('a result that was saved with "perUser" is not served without it', async (t) => {
  const { sources } = await startApi(t);
  const saving = { ...source, saveResults: true };
  const shop = await Shop.start(t, [{ code: 1, perUser: true, source: saving }], { sources, dataDirectory: 'data' });
  const restart = async () => {
    await shop.local.daemon.stop();
    await shop.local.run();
  };
  assert.equal(await shop.fetch(ADA, '/services/1/value'), '"/orders/ada 1"');
  await restart();
  assert.equal(await shop.fetch(ADA, '/services/1/value'), '"/orders/ada 1"');
  await restart();
  await shop.reload([{ code: 1, params, source: saving }]);
  assert.equal(await shop.fetch(BOB, '/services/1/value?params.user=ada'), '"/orders/ada 2"');
});

test('a reload of "perUser" hides the results that the source remembers', async (t) => {
  const { sources } = await startApi(t);
  const shop = await Shop.start(t, perUser, { sources });
  assert.equal(await shop.fetch(ADA, '/services/1/value'), '"/orders/ada 1"');
  await shop.reload([{ code: 1, params, source }]);
  assert.equal(await shop.fetch(BOB, '/services/1/value?params.user=ada'), '"/orders/ada 2"');
  assert.equal(await shop.fetch(ADA, '/services/1/value?params.user=bob'), '"/orders/bob 3"');
  await shop.reload(perUser);
  assert.equal(await shop.fetch(BOB, '/services/1/value'), '"/orders/bob 4"');
});

test('a separate runner refuses the requests of a dispatcher that lacks "perUser"', async (t) => {
  const { sources, paths } = await startApi(t);
  const shop = await Shop.start(t, [{ code: 1 }]);
  const file = join(temporaryFolder(t), 'sources.json');
  writeFileSync(file, JSON.stringify({ sources, services: perUser }));
  trunkline(t, ['sources', '--config', file, '--dispatcher', shop.local.address, '--token', 'backend']);
  await until(() => shop.local.dispatcher.registry.offers.of(1).length > 0, 'the runner serves the code', 30_000);
  await assert.rejects((await shop.client(BOB)).request(1, { params: { user: 'ada' } }), {
    code: 'FORBIDDEN',
    message: /has "perUser" at the source runner, but not at the dispatcher/,
  });
  assert.deepEqual(paths, []);
  const trial = trunkline(t, ['sources', '--config', file, '--try', '1', '--params', '{"user":"ada"}']);
  assert.deepEqual([await trial.exited, paths], [0, ['/orders/ada']]);
});

test('a source is per user if its contract says so', async (t) => {
  const { sources } = await startApi(t);
  const contract = join(temporaryFolder(t), 'shop.json');
  writeFileSync(
    contract,
    JSON.stringify({ contract: 1, services: { orders: { code: 1, kind: 'value', perUser: true } } }),
  );
  const shop = await Shop.start(t, [{ name: 'orders', source }], { sources, contracts: [contract] });
  assert.equal(await shop.fetch(BOB, '/services/orders/value'), '"/orders/bob 1"');
  const seen: unknown[] = [];
  const file = new SourcesFile(shop.local.file, {
    onChange: ({ services }) => seen.push(services[0]!.perUser),
    onInvalid: assert.ifError,
  });
  t.after(() => file.close());
  await file.read();
  assert.deepEqual(seen, [true]);
});

test("the upstream's text about a batch reaches the log, and no user", async (t) => {
  const server = createServer((_, response) => response.end('{"error": "bob is overdrawn"}')).listen(0, '127.0.0.1');
  t.after(() => server.close().closeAllConnections());
  await once(server, 'listening');
  const errors = JSON.parse('[{"has":"/error","message":"/error","then":"retry"}]');
  const sources = { api: { http: `http://127.0.0.1:${(server.address() as AddressInfo).port}`, budget, errors } };
  const batched = { ...source, path: '/?users={$keys}', each: '/*', batch: { key: '{user}', at: '#' } };
  const shop = await Shop.start(t, [{ code: 1, perUser: true, source: batched }], { sources });
  const reasons: string[] = [];
  (await shop.client(ADA)).subscribe(1).on('status', ({ reason }) => reasons.push(reason));
  await until(() => reasons.some((reason) => reason.includes('reported')), 'the error has arrived', 30_000);
  assert.equal(reasons.at(-1), 'api: the source reported: (hidden)');
  await until(() => JSON.stringify(shop.local.logged).includes('bob is overdrawn'), 'the text is logged', 30_000);
});

test("only a request that serves one user shows the upstream's text", () => {
  const shownBy = (service: object) => {
    const stream = new RecordingSubscription();
    const outlet = stream.outlet({ kind: 'http', perUser: true, ...service });
    outlet.setProblem('api: the source closed the connection (1008): bob');
    outlet.fail('api: the hook "message" failed: bob');
    outlet.refuse('api: bob');
    return stream.events.filter((event) => event.includes('bob')).length;
  };
  assert.deepEqual([{ kind: 'websocket' }, { topic: '{user}' }, { batch: {} }].map(shownBy), [0, 0, 0]);
  assert.deepEqual([{}, { kind: 'command' }, { kind: 'websocket', perUser: undefined }].map(shownBy), [3, 3, 3]);
});

test('a per-user source whose templates omit the user causes a warning', () => {
  const warningsOf = (path: string) => {
    const services = [{ code: 1, perUser: true, source: { ...source, path } }];
    const file = {
      listen: ['tcp://127.0.0.1:7400'],
      sources: { api: { http: 'http://127.0.0.1:1', budget } },
      services,
    };
    const { warnings } = parseConfiguration(new TextEncoder().encode(JSON.stringify(file)), { baseDirectory: '/' });
    return warnings.filter(({ message }) => message.includes('{user}')).length;
  };
  assert.deepEqual(['/orders', '/orders/{user}'].map(warningsOf), [1, 0]);
});
