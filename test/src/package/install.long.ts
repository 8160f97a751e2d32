import assert from 'node:assert/strict';
import { appendFileSync, readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { connect } from '@trunkline/subscriber';
import { repository } from '../support/command.js';
import { copyRepository, gitAddressOf } from '../support/repository-copy.js';
import { requires } from '../support/requirements.js';
import { assertWorks, Installation, packWorkspaces } from './installation.js';
import { assertCompiles, settings } from './types.js';

test(
  'installs from a git URL, and strict programs compile with TypeScript 5.9 and 7',
  requires('npm-registry', 'git'),
  async (t) => {
    const installation = await Installation.of(
      t,
      gitAddressOf(copyRepository(t)),
      'typescript-5@npm:typescript@5.9',
      'typescript@7',
    );
    await assertWorks(installation);
    for (const compiler of ['typescript-5', 'typescript']) {
      const tsc = join(installation.folder, 'node_modules', compiler, 'bin', 'tsc');
      for (const setting of settings) await assertCompiles(t, installation, tsc, setting);
    }
  },
);

test('an installation from git fails if the build fails', requires('npm-registry', 'git'), async (t) => {
  const folder = copyRepository(t);
  appendFileSync(join(folder, 'proto', 'src', 'index.ts'), "export const wrong: number = 'text';\n");
  await assert.rejects(Installation.of(t, gitAddressOf(folder)), /error TS2322/);
});

test(
  'each workspace package installs from its own tarball and runs its README example',
  requires('npm-registry', 'git'),
  async (t) => {
    const { workspaces } = JSON.parse(readFileSync(join(repository, 'package.json'), 'utf8')) as {
      workspaces: string[];
    };
    const tarballs = await packWorkspaces(t, workspaces);
    const installation = await Installation.of(t, '--ignore-scripts', ...tarballs);
    const address = await installation.startDispatcher([{ code: '1001-2001', name: 'all' }]);
    const programOf = (workspace: string) =>
      /^```js\n([\s\S]*?)^```/m
        .exec(readFileSync(join(repository, workspace, 'README.md'), 'utf8'))![1]!
        .replace('tcp://127.0.0.1:7400', address);

    installation.start('publisher.mjs', programOf('publisher-sdk'));
    assert.match(await installation.run('subscriber.mjs', programOf('subscriber-sdk')), /ACME[\s\S]*answer: 42/);
    assert.match(await installation.run('proto.mjs', programOf('proto')), /depth: 5/);
    const daemon = installation.start('dispatcher.mjs', programOf('dispatcher'));
    await daemon.until(() => daemon.out.includes('tcp://127.0.0.1:'), 'the embedded dispatcher listens');
    const schema = join(installation.folder, 'node_modules/@trunkline/dispatcher/dist/trunkline.schema.json');
    assert.equal(
      readFileSync(schema, 'utf8'),
      readFileSync(join(repository, 'config/schema/trunkline.schema.json'), 'utf8'),
    );
  },
);

test('the dispatcher package runs sources without the CLI package', requires('npm-registry', 'git'), async (t) => {
  const tarballs = await packWorkspaces(t, ['proto', 'publisher-sdk', 'dispatcher']);
  const installation = await Installation.of(t, '--ignore-scripts', ...tarballs);
  const installed = readdirSync(join(installation.folder, 'node_modules/@trunkline'));
  assert.deepEqual(installed.sort(), ['dispatcher', 'proto', 'publisher']);
  const program = `import { once } from 'node:events';
    import { createServer } from 'node:http';
    import { Daemon } from '@trunkline/dispatcher';
    import { WebSocketServer } from 'ws';
    const server = createServer((_, response) => response.end('"polled"')).listen(0, '127.0.0.1');
    new WebSocketServer({ server }).on('connection', (feed) =>
      feed.on('message', () => feed.send('{"topic":"a","value":"pushed"}')));
    await once(server, 'listening');
    const host = '127.0.0.1:' + server.address().port;
    const feed = { name: 'feed', topic: 'a', subscribe: ['{$topics}'], unsubscribe: ['{$topics}'] };
    const daemon = await Daemon.start({
      configuration: {
        listen: ['tcp://127.0.0.1:0'],
        sources: { api: { http: 'http://' + host, budget: '10/1s' }, feed: { websocket: 'ws://' + host } },
        services: [
          { code: 1, source: { name: 'api', path: '/', every: '1s' } },
          { code: 2, source: { ...feed, messages: { topic: '/topic', body: '/value' } } },
          { code: 3, source: { command: [process.execPath, '-p', '6 * 7'] } },
        ],
      },
    });
    console.log(daemon.address);`;
  const daemon = installation.start('sources.mjs', program);
  await daemon.until(() => daemon.out.includes('\n'), 'the embedded dispatcher listens');
  const client = await connect(daemon.out.trim());
  t.after(() => client.close());
  const first = async (code: number) => (await client.subscribe(code)[Symbol.asyncIterator]().next()).value?.text();
  const answers = await Promise.all([1, 2, 3].map(first));
  assert.deepEqual(answers, ['"polled"', '"pushed"', '42']);
});

test('the command line package runs without the contract package', requires('npm-registry', 'git'), async (t) => {
  const tarballs = await packWorkspaces(t, ['proto', 'publisher-sdk', 'subscriber-sdk', 'dispatcher', 'cli']);
  const installation = await Installation.of(t, '--ignore-scripts', ...tarballs);
  assert.ok(!readdirSync(join(installation.folder, 'node_modules/@trunkline')).includes('contract'));
  const client = await connect(await installation.startDispatcher([{ code: 1, kind: 'queue', storage: 'memory' }]));
  t.after(() => client.close());
  assert.equal((await client.queues.list()).length, 1);
});
