import assert from 'node:assert/strict';
import { readdirSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { read } from '../docs/repository.js';
import { repository } from '../support/command.js';
import { newestPythonTool, requires } from '../support/requirements.js';
import { serveEveryNode } from './every-node.js';
import { followGuide } from './guide.js';
import { start, succeed } from './programs.js';

/** Returns the guide, followed by the programs to which it links as if they were its code blocks. */
function guideWithExamples(): string {
  const block = (name: string) => `\`\`\`python\n# ${name}\n${read(`examples/python/${name}`)}\`\`\`\n`;
  return read('docs/python.md') + readdirSync(join(repository, 'examples/python')).map(block).join('');
}

test(
  'the examples of the Python guide run on the installed wheel',
  requires('python-tools', 'newest-python'),
  async (t) => {
    const { folder, untested, options, commandOf } = await followGuide(t, guideWithExamples());

    await t.test('tables, models, cancellation and queue administration work', async (t) => {
      assert.equal(await succeed(t, commandOf('table.py'), options), "live {'apples': {'count': 3}}\n");
      assert.equal(await succeed(t, commandOf('prices.py'), options), "['ACME', 'INIT']\n");
      assert.equal(await succeed(t, commandOf('desk.py'), options), "['1', '2']\n");
      assert.equal(await succeed(t, commandOf('models.py'), options), '2030\n');
      assert.equal(await succeed(t, commandOf('admin.py'), options), "[{'to': 'alice'}]\n");
      await succeed(t, commandOf('ticker.py'), options);
    });

    await t.test('an event is pushed', async (t) => {
      assert.equal(await succeed(t, commandOf('notify.py'), options), '1 False\n');
    });

    await t.test('connection options and errors work', async (t) => {
      assert.equal(await succeed(t, commandOf('connect.py'), options), 'connected\n');
      assert.equal(await succeed(t, commandOf('failure.py'), options), 'UNKNOWN_SERVICE\n');
    });

    await t.test('the FastAPI application provides and reads a service', async (t) => {
      commandOf('app.py');
      const env = { ...options.env, PYTHONPATH: join(folder, 'dist', readdirSync(join(folder, 'dist'))[0]!) };
      const server = start(t, [newestPythonTool('uvicorn'), 'app:app', '--port', '0'], { ...options, env });
      const url = () => /running on (http:\S+)/.exec(server.err)?.[1];
      await server.until(() => url() !== undefined, 'the server listens');
      assert.match(await (await fetch(`${url()}/quotes/ACME`)).text(), /^\{"symbol":"ACME","at":"20.+Z"\}$/);
      await server.kill('SIGINT');
      assert.match(server.err, /shutdown complete/);
      assert.doesNotMatch(server.err, /Traceback|Warning/);
    });

    const [provide, call] = [commandOf('orders.py'), commandOf('order.py')];
    await t.test('a provider of commands serves every node that is up', requires('nats-server'), (t) =>
      serveEveryNode(t, folder, provide, call),
    );

    assert.deepEqual([...untested], []);
  },
);

test('the Python package has the version of the npm package and the same license', () => {
  const { version } = JSON.parse(read('package.json')) as { version: string };
  assert.ok(read('python-sdk/pyproject.toml').includes(`\nversion = "${version.replace('-dev', '.dev0')}"\n`));
  assert.ok(read('python-sdk/src/trunkline/_version.py').includes(`\nVERSION = "${version}"\n`));
  assert.equal(read('python-sdk/LICENSE'), read('LICENSE'));
});
