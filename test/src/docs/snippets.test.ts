import assert from 'node:assert/strict';
import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdir, mkdtemp, rm, writeFile } from 'node:fs/promises';
import { createRequire } from 'node:module';
import { dirname, join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { silentLog } from '@trunkline/proto/internal';
import { connect as connectProvider } from '@trunkline/publisher';
import { connect } from '@trunkline/subscriber';
import { startDaemon } from '../support/cli-daemon.js';
import { withoutWaiting } from '../support/command.js';
import { InProcessDaemon } from '../support/in-process-daemon.js';
import { pushed } from '../support/pushed.js';
import { until } from '../support/wait.js';
import { filesUnder, read, root } from './repository.js';

const ADDRESS = 'tcp://127.0.0.1:7400';

/** Compiles the snippets in strict mode, as an application would, and returns their output folder. */
async function compile(t: TestContext, snippets: readonly string[], extension = 'mts'): Promise<string> {
  // The snippets must be inside the repository to resolve the `trunkline` package.
  const parent = join(root, 'test', 'dist', 'snippets');
  await mkdir(parent, { recursive: true });
  const folder = await mkdtemp(join(parent, 'readme-'));
  t.after(() => rm(folder, { recursive: true, force: true }));
  const names = snippets.map((_, index) => join(folder, `snippet-${index}.${extension}`));
  for (const [index, name] of names.entries()) await writeFile(name, snippets[index]!);
  const tsc = join(dirname(createRequire(import.meta.url).resolve('typescript/package.json')), 'bin', 'tsc');
  const options = ['--ignoreConfig', '--strict', '--target', 'es2023', '--module', 'nodenext', '--types', 'node'];
  if (extension === 'mjs') options.push('--allowJs', '--checkJs', '--noEmit');
  const child = spawn(process.execPath, [tsc, ...options, '--skipLibCheck', ...names], { cwd: root });
  let output = '';
  child.stdout.on('data', (data) => {
    output += data;
  });
  const [exit] = await once(child, 'close');
  assert.equal(exit, 0, output);
  return folder;
}

function run(t: TestContext, file: string): { child: ChildProcess; output: () => string } {
  const child = spawn(process.execPath, [file], { stdio: ['ignore', 'pipe', 'pipe'] });
  t.after(() => child.kill('SIGKILL'));
  let output = '';
  for (const stream of [child.stdout, child.stderr]) {
    stream.on('data', (data) => {
      output += data;
    });
  }
  return { child, output: () => output };
}

const snippetsOf = (page: string) => [...read(page).matchAll(/^```ts\n([\s\S]*?)^```/gm)].map(([, code]) => code!);

/** Compiles and runs the only snippet of a page, and returns its output after it exits successfully. */
async function outputOf(t: TestContext, page: string, address = ADDRESS): Promise<string> {
  const snippets = snippetsOf(page);
  assert.equal(snippets.length, 1, page);
  const folder = await compile(t, [snippets[0]!.replaceAll(ADDRESS, address)]);
  const { child, output } = run(t, join(folder, 'snippet-0.mjs'));
  const [exit] = await once(child, 'close');
  assert.equal(exit, 0, output());
  return output();
}

test('only the pages covered by this file contain runnable TypeScript snippets', () => {
  assert.deepEqual(
    filesUnder('docs', '.md').filter((page) => snippetsOf(page).length > 0),
    ['docs/embedding.md', 'docs/providers.md', 'docs/push.md', 'docs/queues.md', 'docs/sdk.md', 'docs/subscribers.md'],
  );
});

test('the embedding example starts a dispatcher, gets a response and exits', async (t) => {
  assert.match(await outputOf(t, 'docs/embedding.md'), /\{ price: 42 \}/);
});

test('the push example sends an event', async (t) => {
  const { address } = await InProcessDaemon.start(t, [{ code: 1001, ...pushed }]);
  assert.equal(await outputOf(t, 'docs/push.md', address), 'event 1 had no subscriber\n');
});

test('the TypeScript example compiles, and its test passes', async (t) => {
  assert.match(await outputOf(t, 'docs/sdk.md'), /a request returns the price/);
});

test('the programs of trunkline init compile in strict mode, as JavaScript and as TypeScript', async (t) => {
  const programs = ['cli/init/provide.mjs', 'cli/init/subscribe.mjs'];
  await compile(t, programs.map(read));
  await compile(t, programs.map(read), 'mjs');
});

test("the modules of the guide compile in strict mode, pass the example's test, and run with its configuration", async (t) => {
  const page = read('docs/modules.md');
  const files = [...page.matchAll(/^```js\n\/\/ (\S+)\n([\s\S]*?)^```/gm)];
  const example = (name: string) => read(`examples/return-handlers/${name}`);
  const folder = await compile(t, [...files.map(([, , code]) => code!), example('deadband.test.mjs')], 'mjs');
  assert.ok(example('deadband.mjs').endsWith(files[0]![2]!), 'the example has the handler of the guide');
  for (const [, name, code] of files) await writeFile(join(folder, name!), code!);
  const tested = run(t, join(root, 'examples/return-handlers/deadband.test.mjs'));
  assert.equal((await once(tested.child, 'close'))[0], 0, tested.output());
  assert.match(tested.output(), /the deadband skips small changes/);

  const { modules, services } = JSON.parse(/^```json\n([\s\S]*?)^```/m.exec(page)![1]!, (key, value) =>
    key === 'path' ? join(folder, value) : value,
  );
  // The change of status releases the held value, so that a pause between the two responses changes nothing.
  modules.returnHandlers.debounce.options = { quietMs: 600_000 };
  const daemon = await startDaemon(t, {
    modules,
    services: [{ ...services[0], probeAfter: '50ms', probeMisses: 100 }],
  });
  const provider = await connectProvider(daemon.address, { name: 'plant', log: silentLog });
  const client = await connect(daemon.address, { log: silentLog });
  t.after(() => Promise.all([client.close(), provider.close()]));
  provider.provide(1001, (subscription) => {
    for (const text of ['first', 'last']) subscription.respond(text, { key: 'a' });
    subscription.stale('maintenance');
  });
  const seen: string[] = [];
  client.on('application', (message) => void seen.push(message.text()));
  await client.send(128, 1001, 'echo');
  client.subscribe(1001, { return: 'debounce' }, (message) => void seen.push(message.text()));
  await until(() => seen.includes('last'), 'the debounced value has arrived');
  assert.deepEqual(seen, ['echo', 'last']);
  await until(() => daemon.process.out.includes('plant answered a probe'), 'the listener has seen a probe');
});

test('the queue example publishes and consumes a message with the configuration on its page', async (t) => {
  const configuration = JSON.parse(/^```json\n([\s\S]*?)^```/m.exec(read('docs/queues.md'))![1]!) as object;
  const { daemon } = await InProcessDaemon.open(t, {
    ...configuration,
    listen: ['tcp://127.0.0.1:*'],
    log: { level: 'error' },
  });
  assert.equal(await outputOf(t, 'docs/queues.md', daemon.dispatcher.addresses[0]!), '{ order: 7 }\n');
});

test('the call example answers a lookup with and without a result, and stops on SIGTERM', async (t) => {
  const [service, ...programs] = [...read('docs/calls.md').matchAll(/^```js(?:on)?\n([\s\S]*?)^```/gm)].map(
    ([, code]) => code!,
  );
  const { dispatcher } = await InProcessDaemon.start(t, [JSON.parse(service!)]);
  const sources = programs
    .slice(0, 2)
    .map((code) => `// @ts-nocheck\n${code.replace(ADDRESS, dispatcher.addresses[0]!)}`);
  const folder = await compile(t, sources, 'mjs');
  const [provider, caller] = [run(t, join(folder, 'snippet-0.mjs')), run(t, join(folder, 'snippet-1.mjs'))];
  await once(caller.child, 'close');
  assert.match(caller.output(), /status: 'paid' }\nno such order/);
  provider.child.kill('SIGTERM');
  assert.equal((await once(provider.child, 'close'))[0], 0, provider.output());
});

test('the provider and subscriber examples compile and run against a dispatcher', async (t) => {
  const { services } = JSON.parse(read('config/demo.json')) as { services: { kind?: string; source?: object }[] };
  const { daemon } = await InProcessDaemon.open(t, {
    listen: ['tcp://127.0.0.1:*'],
    services: services.filter(({ kind, source }) => kind !== 'queue' && source === undefined),
    log: { level: 'error' },
  });
  const address = daemon.dispatcher.addresses[0]!;
  const snippets = ['docs/providers.md', 'docs/subscribers.md'].flatMap(snippetsOf);
  assert.ok(snippets.length >= 3);
  for (const snippet of snippets)
    assert.ok(snippet.includes(ADDRESS), 'a snippet does not connect to the demo address');
  const folder = await compile(
    t,
    snippets.map((snippet) => snippet.replaceAll(ADDRESS, address)),
  );
  const isProvider = (snippet: string) => snippet.includes('trunkline/publisher');
  const compiled = snippets.map((snippet, index) => ({ snippet, file: join(folder, `snippet-${index}.mjs`) }));

  const providers = compiled.filter(({ snippet }) => isProvider(snippet)).map(({ file }) => run(t, file));
  const ready = () => [...daemon.dispatcher.peers.values()].filter(({ provider }) => provider !== undefined).length;
  await until(() => ready() === providers.length, 'all providers have offered their codes');
  for (const { file, snippet } of compiled.filter(({ snippet }) => !isProvider(snippet))) {
    const { child, output } = run(t, file);
    const [exit] = await once(child, 'close');
    assert.equal(exit, 0, `${snippet}\n${output()}`);
    assert.match(output(), /price/, snippet);
  }
  for (const { child, output } of providers) {
    assert.equal(child.exitCode, null, output());
    assert.equal(withoutWaiting(output()), '');
  }
  await until(() => daemon.dispatcher.registry.streamCount === 0, 'all streams have ended');
});
