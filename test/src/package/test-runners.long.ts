// Runs the manual's test of a provider, and further cases, with the real test runners against an installed package.
import { symlinkSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { codeBlocks } from '../docs/failing-system.js';
import { root } from '../docs/repository.js';
import { ISSUER, KeyServer, SigningKey } from '../support/identity-provider.js';
import { requires } from '../support/requirements.js';
import { SECRET, signWithSecret } from '../support/shared-secret.js';
import { Installation, packBuilt, run } from './installation.js';

const tools = join(root, 'test/runners/node_modules');
const example = (text: string) => codeBlocks('docs/sdk.md').find((code) => code.includes(text))!;
const JSDOM_LISTENER = example(`origins: ['http://localhost']`);

const IMPORTS = {
  'node:timers/promises': 'scheduler',
  vue: 'createApp, onUnmounted, ref, shallowRef',
  react: 'createElement',
  'react-dom/client': 'createRoot',
  'trunkline/react': 'TrunklineProvider, useClient, useEvents',
  zod: 'z',
  'trunkline/contract': 'call, defineContract',
  'trunkline/contract/publisher': 'connect as connectContractProvider',
  'trunkline/contract/subscriber': 'connect as connectContractClient',
  'trunkline/contract/react': 'TrunklineProvider as ContractRoot, useCall',
  'trunkline/proto': 'TrunklineError',
  'trunkline/subscriber/core': 'Client',
};

const cases = (jwksUrl: string, tokens: string[]) => `
const until = async (isTrue) => {
  while (!isTrue()) await scheduler.wait(5);
};

test('instanceof works across entry points', async () => {
  expect(client).toBeInstanceOf(Client);
  await expect(Daemon.start({ configuration: { services: [{ code: -1 }] } })).rejects.toBeInstanceOf(TrunklineError);
});

test('a Buffer counts as bytes', async () => {
  provider.provide(1001, ({ paramsBytes, respond }) => void respond(Buffer.from(paramsBytes), { final: true, attrs: { a: Buffer.from('b') } }));
  const message = await client.request(1001, { params: Buffer.from('"a"') });
  expect([message.text(), ...message.attrs.a]).toEqual(['"a"', 98]);
});

test('an aborted generator is no failure', async () => {
  const errors = [];
  provider.on('error', (error) => errors.push(error));
  provider.provide(1001, async function* ({ signal }) {
    yield 1;
    await scheduler.wait(60000, { signal });
  });
  for await (const _ of client.subscribe(1001)) break;
  await provider.close();
  expect(errors).toEqual([]);
});

test('tokens, disk queues and sources work, and so do the SDKs in Vue state', async () => {
  const roles = { viewer: { subscribe: 'all', provide: 'all', publish: 'all', consume: 'all', groups: 'all', admin: ['view'] } };
  const source = { command: [process.execPath, '-p', '6 * 7'] };
  const full = await Daemon.start({ configuration: {
    ${JSDOM_LISTENER}
    http: '127.0.0.1:0',
    dataDirectory: 'data-' + Math.random(),
    access: { roles, jwt: { secret: '${SECRET}', jwksUrl: '${jwksUrl}', issuer: '${ISSUER}', audience: 'trunkline', roles: ['viewer'] } },
    services: [{ code: 1, source }, { code: 2, kind: 'queue' }, { code: 3 }, { code: 1100, keep: 'lastPerKey' }],
  } });
  const kept = (value) => ref({ value }).value.value;
  const client = kept(await connect(full.address, { token: '${tokens[0]}' }));
  const provider = kept(await connectProvider(full.address, { token: '${tokens[1]}' }));
  expect((await client.request(1)).text()).toBe('42');
  await provider.publish(2, 'job');
  expect(await kept(client.queues).list()).toHaveLength(1);
  const consumer = kept(client.consume(2, { group: 'g' }));
  consumer.on('gap', () => {});
  await kept((await kept(consumer[Symbol.asyncIterator]()).next()).value).ack();
  provider.provide(3, (request) => void kept(request).respond(3, { final: true }));
  for await (const message of kept(client.subscribe(3))) expect(kept(message).json()).toBe(3);
  const provided = kept(provider.provideTable(1100, (table) => kept(table).replace([['a', 7]])));
  const table = kept(client.table(1100));
  await table.ready();
  expect([...table]).toEqual([['a', 7]]);
  if (globalThis.document) {
    const main = document.createElement('main');
    const app = createApp({ setup() { ${example('shallowRef(')} return () => status.value + rows.value.get('a'); } });
    app.mount(main);
    await until(() => main.textContent === 'live7');
    app.unmount();
  }
  provided.withdraw();
  await Promise.all([client.close(), provider.close()]);
  await full.stop();
});

if (globalThis.document) test('a React component receives events', async () => {
  const events = [];
  provider.provide(1001, () => 7);
  const Probe = () => void useEvents(1001, undefined, (event) => events.push(event));
  const page = createRoot(document.createElement('main'));
  page.render(createElement(TrunklineProvider, { client }, createElement(Probe)));
  await until(() => events[0] === 7);
  page.unmount();
});

test('a contract is served and read, also by a React component', async () => {
  const contract = defineContract({ answer: call(1, { body: z.number() }) });
  const own = await Daemon.start({ configuration: { ${JSDOM_LISTENER} contracts: [contract] } });
  const [server, reader] = [await connectContractProvider(own.address), await connectContractClient(own.address)];
  server.provideCall(contract.answer, () => 42);
  expect((await reader.request(contract.answer)).json()).toBe(42);
  if (globalThis.document) for (const props of [{ client: reader }, { address: own.address }]) {
    const main = document.createElement('main');
    const Probe = () => useCall(contract.answer).value + ' ' + (useClient() instanceof Client);
    const page = createRoot(main);
    page.render(createElement(ContractRoot, props, createElement(Probe)));
    await until(() => main.textContent === '42 true');
    page.unmount();
  }
  await Promise.all([reader.close(), server.close()]);
  await own.stop();
});`;

const TRANSFORM = `exports.process = (text, file) => require(${JSON.stringify(join(root, 'node_modules/esbuild'))}).transformSync(text, {
  format: 'cjs',
  supported: { 'dynamic-import': false },
  define: { 'import.meta.url': JSON.stringify('file://' + file) },
});`;

const SANDBOX_CASES = `
test('the dispatcher and the SDKs share their classes', () => {
  expect(Object.getPrototypeOf(require('trunkline/dispatcher').ConfigurationError)).toBe(require('trunkline/subscriber').TrunklineError);
});

test('the dispatcher sees the environment and the faked Date of the test', async () => {
  process.env.SECRET = '${SECRET}';
  jest.useFakeTimers({ now: 1700000000000, doNotFake: ['nextTick'] });
  const access = { roles: { viewer: {} }, jwt: { secret: '\${SECRET}', roles: ['viewer'] } };
  const own = await Daemon.start({ configuration: { access, services: [{ code: 1 }] } });
  try {
    await (await connect(own.address, { token: '${signWithSecret({ role: 'viewer', exp: 1_700_000_100 })}' })).close();
  } finally {
    await own.stop();
  }
});`;

test(
  'test runners use the installed package, with and without jsdom',
  requires('npm-registry', 'test-runners'),
  async (t) => {
    const installation = await Installation.of(t, '--ignore-scripts', await packBuilt(t));
    const { folder } = installation;
    for (const name of ['vitest', 'vue']) symlinkSync(join(tools, name), join(folder, 'node_modules', name));
    for (const name of ['react', 'react-dom', 'zod'])
      symlinkSync(join(root, 'node_modules', name), join(folder, 'node_modules', name));
    const key = new SigningKey('one');
    const tokens = [key.sign(), signWithSecret({ iss: ISSUER, role: 'viewer', aud: 'trunkline' })];
    const more = cases(`${(await KeyServer.start(t, key)).url}/keys`, tokens);
    const printed = example(`require('trunkline/dispatcher')`);
    const imports = Object.entries(IMPORTS);
    const options = ['--runInBand', '--testTimeout=60000', `--cacheDirectory=${join(folder, 'cache')}`];
    const jest = (...args: string[]) =>
      run(t, folder, process.execPath, join(tools, 'jest/bin/jest.js'), ...args, ...options);

    await t.test('Jest without configuration', async () => {
      const text =
        printed +
        imports.map(([from, names]) => `const { ${names.replace(' as ', ': ')} } = require('${from}');`).join('\n') +
        more;
      installation.write('jest-node.test.js', text);
      installation.write(
        'jest-jsdom.test.js',
        `/** @jest-environment jsdom */\n${text.replace('services:', `${JSDOM_LISTENER} services:`)}`,
      );
      await jest('jest-');
    });

    await t.test('Jest with a transform of the package', async () => {
      installation.write('transformed.test.js', printed + SANDBOX_CASES);
      const configuration = {
        transform: { '[.]js$': installation.write('transform.cjs', TRANSFORM) },
        transformIgnorePatterns: ['node_modules/(?!trunkline|jose)'],
      };
      await jest('transformed', `--config=${JSON.stringify(configuration)}`);
    });

    await t.test('Vitest', async () => {
      const head =
        example(`from 'vitest'`) + imports.map(([from, names]) => `import { ${names} } from '${from}';`).join('\n');
      const text = printed.replace(/(.*\n){3}/, head) + more;
      for (const name of ['node', 'jsdom'])
        installation.write(`vitest-${name}.test.js`, `// @vitest-environment ${name}\n${text}`);
      await run(
        t,
        folder,
        process.execPath,
        join(tools, 'vitest/vitest.mjs'),
        'run',
        'vitest-',
        '--testTimeout=60000',
        '--hookTimeout=60000',
      );
    });
  },
);
