import assert from 'node:assert/strict';
import { test } from 'node:test';
import { configurationSchema } from '@trunkline/dispatcher/internal';
import { Ajv } from 'ajv';
import { expectLines } from '../config/helpers.js';
import { contractText, errorsOf, load, shop } from './helpers.js';

const none = { type: 'object', properties: {} };
const backoff = { immediateRetries: 0, initialDelay: '5s', maxDelay: '1h' };
/** What `shop` stands for. */
const written = [
  { code: 1001, name: 'price', params: none, keep: 'last', retry: true },
  { code: 1002, name: 'trades', params: none, serves: 'events', keep: { ring: 100 }, retry: true },
  { code: 1003, name: 'stock', params: none, keep: 'lastPerKey' },
  { code: 1004, name: 'quote', params: none, serves: 'calls', deadline: '20s' },
  { code: 1005, name: 'place', params: none, serves: 'commands', deadline: '20s', maxWait: '2s' },
  { code: 1006, name: 'notices', params: none, push: true, keep: { ring: 20 }, linger: '24h' },
  { code: 4001, name: 'ship', kind: 'queue', retry: backoff },
];
const relay = { address: 'tcp://127.0.0.1:7500', kind: 'dispatcher' };
const atEdge = { contracts: [{ file: 'shop.json', providers: [relay] }] };
const sources = { api: { http: 'http://127.0.0.1:1', budget: '1/1s' } };
const polled = { name: 'api', path: '/', every: '1s' };

test('each kind expands into its options', () => {
  const { configuration, warnings } = load();
  const expected = load({ contracts: undefined, services: written }).configuration;
  const services = expected.services.map((each) =>
    ['call', 'command'].includes(each.kind) ? { ...each, body: false } : each,
  );
  assert.deepEqual([configuration.services, configuration.queues], [services, expected.queues]);
  assert.deepEqual(warnings, []);
});

test('defaults do not change what a kind implies, but supply the other options', () => {
  for (const keep of ['none', 'last', 'lastPerKey', { ring: 7 }]) {
    const loaded = load({ defaults: { keep, cache: '1m', retry: false, probeAfter: '3s' } });
    for (const service of load().configuration.services)
      assert.deepEqual(loaded.service(service.name), { ...service, probeAfter: 3000 });
  }
  const { service } = load({ defaults: { deadline: '1s', linger: '1s' } });
  const deadlines = ['quote', 'place', 'trades', 'stock'].map((name) => service(name).deadline);
  assert.deepEqual(deadlines, [20_000, 20_000, undefined, 1000]);
  assert.equal(service('notices').linger, 86_400_000);
});

test('a cache that an entry adds needs a deadline, which every call has', () => {
  const cached = (name: string, more = {}) => load({ services: [{ name, cache: '1m', ...more }] }).service(name);
  assert.throws(() => cached('price'), /\$\.services\[0\]\.cache: .*add "deadline": "30s"/);
  assert.deepEqual([cached('price', { deadline: '5s' }).deadline, cached('quote').deadline], [5000, 20_000]);
});

test('the settings of a definition and the options of an entry are applied', () => {
  const services = {
    ...shop,
    quote: { ...shop.quote, cache: '1m' },
    trades: { ...shop.trades, keep: { ring: 5 } },
    ship: { ...shop.ship, order: 'key', rate: '10/1s' },
  };
  const entries = [
    { name: 'quote', concurrency: 3, deadline: '20s' },
    { name: 'notices', keep: { ring: 500 } },
    { name: 'stock', keep: { lastPerKey: 9 }, deadline: '1m' },
    { name: 'ship', kind: 'queue', storage: 'memory', retry: { maxDelay: '10m' } },
    { code: '1000-1999', name: 'others' },
  ];
  const { service, queue, configuration } = load({ services: entries }, { services });
  assert.deepEqual([service('quote').cache, service('quote').concurrency], [60_000, 3]);
  assert.deepEqual(service('trades').keep, { mode: 'ring', size: 5 });
  assert.deepEqual(service('notices').keep, { mode: 'ring', size: 500 });
  assert.deepEqual(service('stock').keep, { mode: 'lastPerKey', max: 9 });
  const { storage, retry, order, rate } = queue('ship').options as Record<string, unknown>;
  assert.deepEqual([storage, order, rate], ['memory', 'key', { count: 10, per: 1000 }]);
  assert.deepEqual(retry, { immediateRetries: 0, initialDelay: 5000, factor: 2, maxDelay: 600_000, jitter: 0.2 });
  assert.equal(configuration.services.length, 7);
});

test('an entry cannot change a definition', () => {
  const changes: [string, object, RegExp][] = [
    [
      'price',
      { kind: 'queue' },
      /kind: the contract decides "kind"; remove it here, or change the definition of "price"/,
    ],
    ['price', { serves: 'calls' }, /the contract decides "serves"/],
    ['price', { push: true }, /the contract decides "push"/],
    ['notices', { push: false }, /the contract decides "push"/],
    ['price', { params: {} }, /the contract decides "params"/],
    ['price', { perUser: true }, /the contract decides "perUser"/],
    ['quote', { deadline: '1m' }, /the contract decides "deadline"/],
    ['place', { maxWait: '1m' }, /the contract decides "maxWait"/],
    ['stock', { keep: 'last' }, /the kind "table" keeps "lastPerKey"; remove "keep", or set only its size/],
    ['trades', { keep: 'none' }, /the kind "events" keeps "ring"/],
    ['price', { keep: { ring: 5 } }, /the kind "value" keeps "last"; remove "keep"$/],
    ['ship', { linger: '1s' }, /^\$\.services\[0\]\.linger: this option applies only to live services/],
    ['stock', { source: polled }, /defines a table, so its source needs "key"/],
    ['price', { source: { ...polled, each: '/*', key: '/id' } }, /defines a single value; remove "key"/],
    ['quote', { source: polled }, /defines a call, which must end; use "once"/],
    ['quote', { source: { name: 'api', path: '/', once: true, each: '/*', key: '/id' } }, /remove "key" for an array/],
    ['place', { source: polled }, /a source repeats its requests/],
    ['notices', { source: polled }, /a pushed service has no provider/],
  ];
  for (const [name, options, error] of changes)
    expectLines(errorsOf({ sources, services: [{ name, ...options }] }), [error]);
});

test('an entry can add a source', () => {
  const entries = [
    { name: 'price', source: polled },
    { name: 'trades', source: { command: ['cat'] } },
    { name: 'stock', source: { ...polled, each: '/*', key: '/id' } },
    { name: 'quote', source: { name: 'api', path: '/', once: true } },
  ];
  const { configuration, service } = load({ sources, services: entries });
  assert.deepEqual(
    configuration.sources!.services.map(({ code, retry }) => [code, retry]),
    [1001, 1002, 1003, 1004].map((code) => [code, undefined]),
  );
  assert.deepEqual(
    entries.map(({ name }) => [service(name).keep.mode, service(name).serves]),
    ['last', 'ring', 'lastPerKey', 'none'].map((mode) => [mode, undefined]),
  );
  assert.ok(load({ sources, services: entries, defaults: { retry: false } }).service('price').retry);
});

test('an entry without a code needs the name of exactly one service', () => {
  expectLines(
    errorsOf({ services: [{ name: 'qoute' }, { name: 'constructor' }, { name: 'ship' }, { name: 'ship' }, {}] }),
    [
      '$.services[0].name: no contract has a service named "qoute"; did you mean "quote"?',
      '$.services[1].name: no contract has a service named "constructor"; add "code" to define a service',
      '$.services[3].name: duplicate entry; merge it with $.services[2] (line 1)',
      '$.services[4]: the required key "code" is missing',
    ],
  );
  expectLines(errorsOf({ contracts: undefined, services: [{ name: 'a' }] }), [/the required key "code" is missing/]);
  expectLines(errorsOf({ contracts: undefined }), [/the required key "services" is missing/]);
});

test('two services with one name or one code are an error that names both', () => {
  const entries = [
    { code: 1001, name: 'rate' },
    { code: 7, name: 'stock' },
    { code: 1004, name: 'quote' },
  ];
  expectLines(errorsOf({ services: entries }), [
    '$.services[0].code: "rate" has the same code 1001 as "price" at $.services.price.code (shop.json, line 5); change one of them',
    /^\$\.services\[1\]\.name: the service "stock" is already defined at \$\.services\.stock \(shop\.json, line 12\)/,
    /^\$\.services\[2\]\.name: the service "quote" is already defined at .* remove "code" to add options/,
  ]);
  const second = contractText({ price: { code: 9, kind: 'value' }, jobs: { code: 1003, kind: 'queue' } });
  expectLines(errorsOf({}, { texts: { 'shop.json': contractText(shop), 'b.json': second } }), [
    '/etc/b.json:4:14: $.services.price: the service "price" is already defined at $.services.price (shop.json, line 4); rename one of them',
    /^\/etc\/b\.json:9:15: \$\.services\.jobs\.code: "jobs" has the same code 1003 as "stock" at .*shop\.json/,
  ]);
  assert.deepEqual(errorsOf({ services: [1, 2].map((code) => ({ code, name: 'twin' })) }), []);
});

test('deadLetter creates one queue, unless its code is defined, and limits the attempts', () => {
  const queueTo = (code: number, deadLetter?: number) => ({ code, kind: 'queue', deadLetter });
  const services = {
    a: queueTo(1, 10),
    b: { ...queueTo(2, 10), maxDeliveries: 3 },
    c: queueTo(3, 4),
    d: queueTo(4),
    e: queueTo(5, 11),
    f: queueTo(6),
  };
  const entries = [
    { name: 'a-dead-letters', maxAge: '1d' },
    { code: 11, kind: 'queue' },
    { name: 'f', deadLetter: 12 },
  ];
  const { configuration, queue } = load({ services: entries }, { services });
  const limits = configuration.queues.map(({ name, code, options }) => [name, [code, options.maxDeliveries]]);
  assert.deepEqual(Object.fromEntries(limits), {
    ...{ a: [1, 10], b: [2, 3], c: [3, 10], d: [4, 0], e: [5, 10], f: [6, 10] },
    ...{ 'a-dead-letters': [10, 0], 11: [11, 0], 'f-dead-letters': [12, 0] },
  });
  assert.equal(queue('a-dead-letters').options.maxAge, 86_400_000);
  expectLines(errorsOf({ services: [{ name: 'ship', deadLetter: 1001 }] }), [/no queue has the code 1001/]);
  expectLines(errorsOf({ dataDirectory: undefined }, { services: { a: queueTo(1, 10) } }), [
    /\$\.services\.a: .* set it, or add \{"name": "a", "storage": "memory"\} to "services"/,
    /\$\.services\.a\.deadLetter: .* add \{"name": "a-dead-letters", "storage": "memory"\}/,
  ]);
});

test('an error in a contract file has its name and position', () => {
  const errorIn = (text: string) => errorsOf({ services: [{ name: 'a' }] }, { texts: { 'shop.json': text } });
  const cases: [object, RegExp][] = [
    [{ ...shop.quote, deadline: 'soon' }, /^\/etc\/shop\.json:7:19: \$\.services\.a\.deadline: must be a duration/],
    [{ code: 1, kind: 'tabel' }, /:6:15: \$\.services\.a\.kind: must be one of .* did you mean "table"/],
    [{ code: 1, kind: 'call' }, /:4:10: \$\.services\.a: the required key "deadline" is missing/],
    [{ ...shop.price, cache: '1s' }, /:7:7: .* does not apply to the kind "value"/],
    [{ ...shop.price, providers: [] }, /:7:7: \$\.services\.a\.providers: unknown key/],
    [{ ...shop.trades, keep: 'last' }, /keep: must be an object/],
    [{ ...shop.price, params: false }, /params: must be a JSON Schema object, or true/],
    [{ ...shop.price, body: { $ref: '#/$defs/a' } }, /:8:17: .* this schema defines nothing at "#\/\$defs\/a"/],
    [{ ...shop.notices, params: { if: {} } }, /:8:15: \$\.services\.a\.params\.if: unsupported keyword/],
  ];
  for (const [a, error] of cases) expectLines(errorIn(contractText({ a })), [error]);
  expectLines(errorIn('{"contract": 2, "streams": []}'), [
    /:1:14: \$\.contract: the format 2 is unknown.*upgrade the dispatcher/,
  ]);
  expectLines(errorIn('{"services": []}'), [/this is not a contract file/]);
  expectLines(errorIn('{"contract": 1,\n "services": {]}').slice(0, 1), [/^\/etc\/shop\.json:2:15: /]);
  expectLines(errorIn('{"contract": 1, "services": {"__proto__": {"code": 1, "kind": "value"}}}'), [
    /the key must be a name/,
  ]);
  expectLines(errorsOf({ contracts: ['other.json'] }), ['$.contracts[0]: /etc/other.json: the file does not exist']);
  expectLines(errorsOf({ contracts: 'shop.json' }), [/^\$\.contracts: must be a list of contract files/]);
});

test('a placeholder in a contract file is plain text', () => {
  const params = { type: 'object', properties: { a: { enum: [`\${HOME}`, '$HOME'] } } };
  const { service, warnings } = load({}, { services: { notices: { ...shop.notices, params } } });
  assert.deepEqual([service('notices').params, warnings], [params, []]);
});

test('an edge retains the same responses, and omits what cannot be relayed', () => {
  const services = { ...shop, quote: { ...shop.quote, cache: '1m' }, mine: { code: 9, kind: 'value', perUser: true } };
  const { configuration, warnings } = load({ ...atEdge, dataDirectory: undefined }, { services });
  assert.deepEqual([configuration.queues, warnings], [[], []]);
  assert.deepEqual(
    configuration.services.map(({ name }) => name),
    ['price', 'trades', 'stock', 'quote', 'notices'],
  );
  for (const { name, keep, providers, serves, push, cache, deadline } of configuration.services) {
    assert.deepEqual(keep, load().service(name).keep);
    assert.match(String(providers), /127\.0\.0\.1:7500$/);
    assert.deepEqual([serves, push, cache, deadline], [undefined, undefined, undefined, undefined]);
  }
  const local = load({ ...atEdge, services: [{ name: 'place', providers: 'dynamic' }] });
  assert.deepEqual(local.service('place'), load().service('place'));
  expectLines(errorsOf({ ...atEdge, services: [{ name: 'ship', maxAge: '1d' }] }), [/an edge does not serve "ship"/]);
  expectLines(
    errorsOf({ contracts: [{ file: 'shop.json', providers: [{ ...relay, address: 'nowhere' }, relay.address] }] }),
    [/^\$\.contracts\[0\]\.providers\[0\]\.address: /, /^\$\.contracts\[0\]\.providers\[1\]: must be a relay/],
  );
});

test('the schema for editors requires services and codes only without contracts', () => {
  const isValid = new Ajv({ strict: false }).compile(configurationSchema);
  const listen = ['tcp://127.0.0.1:7400'];
  const verdicts = [
    { listen, contracts: ['a.json'] },
    { listen, ...atEdge, services: [{ name: 'a' }] },
    { listen, contracts: ['a.json'], services: [{}] },
    { listen },
    { listen, services: [{ name: 'a' }] },
  ].map((file) => isValid(file));
  assert.deepEqual(verdicts, [true, true, false, false, false]);
});
