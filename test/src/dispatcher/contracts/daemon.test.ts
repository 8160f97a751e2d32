import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { type Contract, call, defineContract, push, queue, value } from '@trunkline/contract';
import {
  ConfigurationError,
  type ContractOptions,
  checkFiles,
  Daemon,
  formatChecks,
  SourcesFile,
} from '@trunkline/dispatcher/internal';
import { silentLog } from '@trunkline/proto/internal';
import { connect as connectProvider } from '@trunkline/publisher';
import { connect } from '@trunkline/subscriber';
import { z } from 'zod';
import { fingerprintsOf } from '../../../../dispatcher/dist/cluster/fingerprints.js';
import { temporaryFolder } from '../../support/cli-daemon.js';
import { until } from '../../support/wait.js';
import { contractText, load, shop } from './helpers.js';

const log = { level: 'info', debug() {}, info() {}, warn() {}, error() {} };
const namesOf = ({ dispatcher }: Daemon) => dispatcher.configuration.services.map(({ name }) => name);

async function start(t: TestContext, options: Parameters<typeof Daemon.start>[0] | ContractOptions) {
  const daemon = await Daemon.start({ ...options, log });
  t.after(() => daemon.stop());
  return daemon;
}

async function clientsOf(t: TestContext, { address }: Daemon) {
  const [provider, client] = [
    await connectProvider(address, { log: silentLog }),
    await connect(address, { log: silentLog }),
  ];
  t.after(() => Promise.all([provider.close(), client.close()]));
  return { provider, client };
}

/** Writes a configuration file that includes `shop.json`. */
function project(t: TestContext, configuration: object, services: object) {
  const folder = temporaryFolder(t);
  const write = (name: string, text: string | Uint8Array) => writeFileSync(join(folder, name), text);
  write(
    'trunkline.json',
    JSON.stringify({ listen: ['tcp://127.0.0.1:0'], contracts: ['shop.json'], ...configuration }),
  );
  write('shop.json', contractText(services));
  return { folder, file: join(folder, 'trunkline.json'), write };
}

test('a daemon serves a contract object, also through an edge, and keeps jobs for the first worker', async (t) => {
  const contract = defineContract({
    file: call(1120, { params: z.object({ kg: z.number().positive() }), body: z.object({ kg: z.number() }) }),
    ship: queue(4001, { body: z.string(), deadLetter: 4002 }),
  });
  const central = await start(t, { configuration: { contracts: [contract], dataDirectory: temporaryFolder(t) } });
  const providers = [{ address: central.address, kind: 'dispatcher' as const }];
  const edge = await start(t, { configuration: { contracts: [{ file: contract, providers }] } });
  const { provider, client } = await clientsOf(t, central);
  provider.provideCall(1120, ({ params }) => params);
  for (const caller of [client, (await clientsOf(t, edge)).client]) {
    assert.deepEqual((await caller.request(1120, { params: { kg: -1 } })).json(), { kg: -1 });
    await assert.rejects(caller.request(1120, { params: { g: 1 } }), /params\.g is not a known field/);
  }
  await provider.publish(4001, { order: 7 });
  const jobs: unknown[] = [];
  client.consume(4001, { group: 'workers' }, (job) => void jobs.push(job.json()));
  await until(() => jobs.length > 0, 'the job');
  assert.deepEqual(jobs, [{ order: 7 }]);
});

test('a reload reads the contract objects again', async (t) => {
  const priced = (body: z.ZodNumber) => defineContract({ price: value(1, { body }) });
  const contracts: Contract[] = [priced(z.number())];
  const daemon = await start(t, { configuration: { contracts, services: [{ name: 'price', linger: '1s' }] } });
  assert.equal((await daemon.planReload()).diff.unchanged, true);
  contracts[0] = priced(z.number().min(1));
  assert.deepEqual((await daemon.reloadOrThrow()).diff.live, ['contracts']);
  contracts.push(defineContract({ ping: call(2) }));
  await daemon.reloadOrThrow();
  assert.deepEqual(namesOf(daemon), ['price', 'ping']);
});

test('an error in a contract object names its place in the list', async (t) => {
  const failure = (contracts: Contract[]) =>
    start(t, { configuration: { contracts } }).then(
      () => assert.fail('started'),
      (error: unknown) => (error instanceof ConfigurationError ? error.message : assert.fail(String(error))),
    );
  assert.match(
    await failure([defineContract({ a: call(1, { deadline: '999d' }) })]),
    /\ncontracts\[0\]: \$\.services\.a\.deadline: 999d is too long/,
  );
  const defaulted = push(1, { params: z.object({ a: z.string().default('') }), body: z.null() });
  assert.match(
    await failure([defineContract({ defaulted })]),
    /\$\.contracts\[0\]: defaulted\.params\.a has a default/,
  );
});

test('a changed contract file applies at a reload, and not with a renewed secret', async (t) => {
  const { file, write } = project(t, { token: `\${file:token}` }, { price: shop.price });
  write('token', 'first-token');
  const daemon = await start(t, { file });
  write('shop.json', contractText({ price: shop.price, stock: shop.stock }));
  write('token', 'second-token');
  await until(() => daemon.dispatcher.configuration.token === 'second-token', 'the renewed token');
  assert.deepEqual(
    (await daemon.planReload()).diff.services.added.map(({ name }) => name),
    ['stock'],
  );
  assert.deepEqual(namesOf(daemon), ['price']);
  await daemon.reloadOrThrow();
  write('shop.json', '{');
  await assert.rejects(daemon.reloadOrThrow(), /shop\.json:1:2: /);
  assert.deepEqual(namesOf(daemon), ['price', 'stock']);
});

test('the dispatcher runs the source of a contract service', async (t) => {
  const services = [{ name: 'price', source: { command: [process.execPath, '-p', '42'], every: '1h' } }];
  const { client } = await clientsOf(t, await start(t, project(t, { services }, { price: shop.price })));
  for await (const message of client.subscribe(1001)) {
    assert.equal(message.json(), 42);
    break;
  }
});

test('a separate sources process expands contracts alike, and only when it reads its file', async (t) => {
  const { file, write } = project(
    t,
    {
      contracts: [{ file: 'shop.json', providers: [{ address: `\${UNSET_CENTRAL}`, kind: 'dispatcher' }] }],
      defaults: { retry: false, cache: '1m' },
      sources: { api: { http: 'http://127.0.0.1:1', budget: '1/1s', headers: { key: `\${file:key}` } } },
      services: [
        { name: 'ship', storage: 'memory' },
        { name: 'price', source: { name: 'api', path: '/', every: '1s' } },
        { name: 'quote', source: { name: 'api', path: '/', once: true } },
      ],
    },
    { ...shop, first: { code: 1, kind: 'value' } },
  );
  write('key', 'first-secret');
  const seen: {
    readonly secrets: readonly string[];
    readonly services: readonly { code: number; retry?: unknown; isCached?: true }[];
  }[] = [];
  const sources = new SourcesFile(file, { onChange: (definition) => seen.push(definition), onInvalid: assert.ifError });
  t.after(() => sources.close());
  await sources.read();
  const summary = () => seen.at(-1)!.services.map(({ code, retry, isCached }) => [code, Boolean(retry), isCached]);
  const first = [
    [1001, true, undefined],
    [1004, false, undefined],
  ];
  assert.deepEqual([summary(), seen[0]!.services[1]!.retry], [first, false]);
  write('shop.json', contractText({ ...shop, quote: { ...shop.quote, code: 7, cache: '1s' } }));
  write('key', 'second-secret');
  await until(() => seen.at(-1)!.secrets.includes('second-secret'), 'the renewed secret');
  assert.deepEqual(summary(), first);
  await sources.read();
  assert.deepEqual(summary()[1], [7, false, true]);
});

test('check reads a contract file with a byte order mark and CRLF, and names other encodings', async (t) => {
  const { folder, file, write } = project(t, {}, {});
  const saved = (deadline: string) =>
    `\ufeff${contractText({ quote: { ...shop.quote, deadline } }).replaceAll('\n', '\r\n')}`;
  const check = async () => formatChecks(await checkFiles([file])).join('\n');
  write('shop.json', saved('1s'));
  assert.equal(await check(), '');
  write('shop.json', saved('soon'));
  assert.ok((await check()).startsWith(`${join(folder, 'shop.json')}:7:19: $.services.quote.deadline: must be`));
  write('shop.json', Buffer.from(saved('1s'), 'utf16le'));
  assert.match(await check(), /\$\.contracts\[0\]: .*shop\.json: the file is UTF-16/);
});

test('cluster nodes notice contracts that differ in what the dispatcher applies', () => {
  const hashesOf = (changes: object) =>
    fingerprintsOf(load({}, { services: { ...shop, ...changes } }).configuration, '');
  const same = hashesOf({});
  assert.deepEqual(hashesOf({ ship: { ...shop.ship, body: { type: 'number' } } }), same);
  assert.notEqual(hashesOf({ price: { ...shop.price, body: { type: 'number' } } }).table, same.table);
  assert.notEqual(hashesOf({ price: { ...shop.price, kind: 'table' } }).table, same.table);
  assert.notEqual(hashesOf({ price: { ...shop.price, params: { properties: { a: {} } } } }).table, same.table);
  assert.notEqual(hashesOf({ ship: { ...shop.ship, rate: '1/1s' } }).queues, same.queues);
});
