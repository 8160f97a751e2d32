import assert from 'node:assert/strict';
import { copyFileSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { fileURLToPath } from 'node:url';
import {
  ConfigurationError,
  checkFiles,
  configurationSchema,
  formatChecks,
  queueOptionDefaults,
  readConfiguration,
  serviceDefaults,
  sessionDefaults,
} from '@trunkline/dispatcher/internal';
import { Ajv } from 'ajv';
import { fuzzConfiguration } from '../../fuzz/configuration.js';
import { temporaryFolder } from '../../support/cli-daemon.js';
import { writeKeys } from '../../support/keys.js';
import { configFolder, minimal, parse, parseText, shippedBytes } from './helpers.js';

interface SchemaNode {
  description?: string;
  default?: unknown;
  type?: string;
  additionalProperties?: unknown;
  properties?: Record<string, SchemaNode>;
  anyOf?: SchemaNode[];
  items?: SchemaNode;
}

const schema = JSON.parse(new TextDecoder().decode(shippedBytes('schema/trunkline.schema.json'))) as SchemaNode;

test('the published schema matches the schema in code (regenerate it with npm run generate)', () => {
  assert.deepEqual(schema, JSON.parse(JSON.stringify(configurationSchema)));
});

test('the schema is valid JSON Schema', () => {
  const ajv = new Ajv();
  assert.ok(ajv.validateSchema(schema), ajv.errorsText());
  assert.ok(!ajv.validateSchema({ type: 'strin' }));
});

test('every schema key has a description, and every object rejects unknown keys', () => {
  let seen = 0;
  const visit = (node: SchemaNode, path: string): void => {
    for (const [key, child] of Object.entries(node.properties ?? {})) {
      assert.ok((child.description ?? '').length > 5, `${path}.${key} has no description`);
      seen++;
      visit(child, `${path}.${key}`);
    }
    if (node.type === 'object') assert.notEqual(node.additionalProperties ?? true, true, path);
    if (typeof node.additionalProperties === 'object') visit(node.additionalProperties as SchemaNode, `${path}.*`);
    for (const branch of node.anyOf ?? []) visit(branch, path);
    if (node.items !== undefined) visit(node.items, `${path}[]`);
  };
  visit(schema, '$');
  assert.ok(seen > 60, String(seen));
});

/** Collects the `default` values of a schema into the shape of a configuration file. */
function defaultsIn(node: SchemaNode | undefined): Record<string, unknown> {
  const found: Record<string, unknown> = {};
  for (const [key, child] of Object.entries(node?.properties ?? {})) {
    if (child.default !== undefined) found[key] = child.default;
    else if (child.properties !== undefined) found[key] = defaultsIn(child);
  }
  return found;
}

test("the schema's defaults are the defaults in code", () => {
  const withoutDefaults = ['$schema', 'services', 'dataDirectory', 'curve', 'access', 'amqp', 'cluster'];
  const root = Object.fromEntries(
    Object.entries(schema.properties ?? {}).filter(([key]) => !withoutDefaults.includes(key)),
  );
  const spelledOut = defaultsIn({ properties: root });
  const { source, ...service } = defaultsIn(schema.properties?.services?.items);
  const ofPolls = { missing: 'stale', maxPages: 100, batch: { size: 100, separator: ',' } };
  assert.deepEqual(source, { ...ofPolls, messages: {}, maxProcesses: 100, timeout: '1m' });
  const ofQueues = Object.keys(queueOptionDefaults);
  const live = Object.fromEntries(Object.entries(service).filter(([name]) => !ofQueues.includes(name)));
  assert.deepEqual(service, { kind: 'live', ...serviceDefaults, ...queueOptionDefaults });
  assert.deepEqual(spelledOut.defaults, serviceDefaults);
  assert.deepEqual(spelledOut.session, sessionDefaults);
  const short = { ...minimal, services: [{ code: 1 }] };
  assert.deepEqual(parse({ ...short, ...spelledOut, services: [{ code: 1, ...live }] }), parse(short));
  assert.deepEqual(parse(short).services[0], {
    kind: 'events',
    from: 1,
    to: 1,
    name: '1',
    providers: 'dynamic',
    sendHandler: 'failover',
    returnHandlers: ['broadcast', 'group', 'latest'],
    overflow: ['dropOldest', 'latest', 'disconnect'],
    resendAfter: 2000,
    resendCap: 30_000,
    probeAfter: 10_000,
    probeMisses: 3,
    requestWindow: 8192,
    linger: 0,
    keep: { mode: 'none' },
    latestRate: 10,
    limits: { maxStreams: 100_000, maxSubscribers: 1_000_000, maxParams: 65_536, maxKept: 16 * 2 ** 20 },
    onProbe: '',
  });
});

test('the example at the top of the configuration page is valid', () => {
  const page = readFileSync(new URL('../docs/configuration.md', configFolder), 'utf8');
  const example = /```json\n(\{\n {2}"\$schema"[\s\S]*?)```/.exec(page)?.[1] ?? '';
  assert.equal(parseText(example).services.length, 2);
});

test('applies defaults to options that a service omits, and merges limits individually', () => {
  const { services } = parse({
    ...minimal,
    defaults: { linger: '1s', keep: 'last', limits: { maxStreams: 7, maxParams: 100 } },
    services: [{ code: 1 }, { code: 2, linger: '0s', keep: 'none', limits: { maxParams: 200 } }],
  });
  const actual = services.map(({ linger, keep, limits }) => [linger, keep.mode, limits.maxStreams, limits.maxParams]);
  assert.deepEqual(actual, [
    [1000, 'last', 7, 100],
    [0, 'none', 7, 200],
  ]);
  assert.equal(services[1]?.limits.maxSubscribers, 1_000_000);
});

test('every shipped configuration loads', async () => {
  const names = readdirSync(configFolder).filter((name) => name.endsWith('.json'));
  assert.deepEqual(names.sort(), [
    'demo.json',
    'example-full.json',
    'example-identity.json',
    'example-static.json',
    'secure.json',
  ]);
  for (const name of names) {
    const { configuration } = await readConfiguration(fileURLToPath(new URL(name, configFolder)));
    assert.ok(configuration.services.length > 0, name);
  }
});

const securedExample = '../examples/secured/trunkline.json';

test('the secured example loads once its keys and certificate are provided', async (context) => {
  const path = temporaryFolder(context);
  const file = join(path, 'trunkline.json');
  copyFileSync(new URL(securedExample, configFolder), file);
  writeKeys(path);
  for (const kind of ['pem', 'key']) {
    copyFileSync(new URL(`../../../fixtures/tls/one.${kind}`, import.meta.url), join(path, `site.${kind}`));
  }
  const { configuration } = await readConfiguration(file);
  assert.ok(configuration.curve !== undefined && Object.keys(configuration.serverKeys).length > 0);
});

const securedNode = '../examples/cluster/secured.json';

test('the secured cluster example loads once its NATS credentials are provided', async (context) => {
  const path = temporaryFolder(context);
  const file = join(path, 'trunkline.json');
  copyFileSync(new URL(securedNode, configFolder), file);
  const { problems } = (await checkFiles([file]))[0]!;
  assert.match(problems.map(({ message }) => message).join(), /trunkline\.creds/);
  for (const name of ['trunkline.creds', 'ca.pem', 'site.pem']) {
    copyFileSync(new URL('../../../fixtures/tls/one.pem', import.meta.url), join(path, name));
  }
  copyFileSync(new URL('../../../fixtures/tls/one.key', import.meta.url), join(path, 'site.key'));
  const { configuration } = await readConfiguration(file);
  assert.equal(configuration.cluster?.alone, 'stop');
});

test('the full and secured examples together use every option', () => {
  const used = new Set<string>();
  const collect = (value: unknown): void => {
    if (typeof value !== 'object' || value === null) return;
    for (const [key, child] of Object.entries(value)) {
      used.add(key);
      collect(child);
    }
  };
  for (const name of ['example-full.json', 'example-identity.json', 'secure.json', securedExample, securedNode]) {
    collect(JSON.parse(new TextDecoder().decode(shippedBytes(name))));
  }
  const known = new Set<string>();
  const visit = (node: SchemaNode): void => {
    for (const [key, child] of Object.entries(node.properties ?? {})) {
      known.add(key);
      visit(child);
    }
    for (const branch of node.anyOf ?? []) visit(branch);
    if (node.items !== undefined) visit(node.items);
  };
  visit(schema);
  assert.deepEqual(
    [...known].filter((key) => !used.has(key)),
    [],
  );
});

test('the demo configuration has the settings that the demo programs rely on', () => {
  const { services, session, listen } = parseText(shippedBytes('demo.json'));
  assert.deepEqual(listen, [{ address: 'tcp://127.0.0.1:7400' }]);
  assert.equal(session.heartbeat, 1000);
  const provided = services.filter(({ name }) => name !== 'weather');
  assert.ok(provided.every(({ providers, probeAfter }) => providers === 'dynamic' && probeAfter === 2000));
});

test('reports a missing or unreadable file with its name and the reason', async (context) => {
  const path = temporaryFolder(context);
  const missing = join(path, 'none.json');
  const checked = await checkFiles([missing, path, join(path, 'none', 'x.json')]);
  assert.deepEqual(formatChecks(checked), [
    `${missing}: $: the file does not exist`,
    `${path}: $: the path is a directory, not a file`,
    `${join(path, 'none', 'x.json')}: $: the file does not exist`,
  ]);
  await assert.rejects(readConfiguration(missing), (error) => {
    assert.ok(error instanceof ConfigurationError);
    assert.equal(error.code, 'CONFIG_INVALID');
    assert.equal(error.file, missing);
    return error.message.includes(`${missing}: $: the file does not exist`);
  });
});

test('formats one line per problem, and none for a valid file', async (context) => {
  const path = temporaryFolder(context);
  const good = join(path, 'good.json');
  const bad = join(path, 'bad.json');
  writeFileSync(good, JSON.stringify(minimal));
  writeFileSync(bad, '{\n  "listen": [],\n  "services": [{ "code": 0 }]\n}\n');
  const checked = await checkFiles([good, bad]);
  assert.deepEqual(checked[0], { file: good, problems: [] });
  assert.deepEqual(formatChecks(checked), [
    `${bad}:2:13: $.listen: the list must not be empty`,
    `${bad}:3:26: $.services[0].code: must be a service code from 1 to 4294967295 (0 is reserved for the protocol) or a range of codes such as "5000-5999", not 0`,
  ]);
});

test('resolves module paths relative to the configuration file', async (context) => {
  const path = temporaryFolder(context);
  const file = join(path, 'modules.json');
  writeFileSync(join(path, 'there.mjs'), '');
  const modules = { onProbe: { there: { path: './there.mjs' }, away: { path: './away.mjs' } } };
  writeFileSync(file, JSON.stringify({ ...minimal, modules }));
  const [checked] = await checkFiles([file]);
  assert.deepEqual(
    checked?.problems.map(({ path: place, message }) => `${place}: ${message}`),
    [`$.modules.onProbe.away.path: module not found: ${join(path, 'away.mjs')}`],
  );
});

test('truncates the error message when there are many problems', async (context) => {
  const file = join(temporaryFolder(context), 'many.json');
  writeFileSync(file, JSON.stringify({ ...minimal, services: Array.from({ length: 500 }, () => ({ code: 0 })) }));
  await assert.rejects(readConfiguration(file), (error) => {
    assert.ok(error instanceof ConfigurationError);
    assert.equal(error.problems.length, 500);
    return error.message.split('\n').length === 22 && error.message.endsWith('… and 480 more');
  });
});

test('loads a configuration with 20,000 services', () => {
  const services = Array.from({ length: 20_000 }, (_, index) => ({ code: index + 1, name: `service ${index}` }));
  assert.equal(parse({ ...minimal, services }).services.length, 20_000);
});

test('fuzz: a mutated file either loads or throws a ConfigurationError', () => {
  let state = 20_240_607;
  const random = (): number => {
    state = (Math.imul(state, 1_664_525) + 1_013_904_223) >>> 0;
    return state / 2 ** 32;
  };
  fuzzConfiguration(random, 400);
});
