import assert from 'node:assert/strict';
import { readdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { TestContext } from 'node:test';
import { connect } from '@trunkline/subscriber';
import { read } from '../docs/repository.js';
import { temporaryFolder } from '../support/cli-daemon.js';
import { InProcessDaemon } from '../support/in-process-daemon.js';
import { pythonTool } from '../support/requirements.js';
import { until } from '../support/wait.js';
import { CLEAN, start, succeed } from './programs.js';

/** Builds the wheel and installs it in an empty virtual environment. Returns that environment's interpreter. */
async function installWheel(t: TestContext, folder: string): Promise<string> {
  const tools = pythonTool('python');
  const python = join(folder, 'venv/bin/python');
  await succeed(t, [tools, '-m', 'build', '--wheel', '--no-isolation', '--outdir', join(folder, 'dist')]);
  await succeed(t, [tools, '-m', 'venv', '--without-pip', join(folder, 'venv')]);
  const wheel = join(folder, 'dist', readdirSync(join(folder, 'dist'))[0]!);
  await succeed(t, [tools, '-m', 'pip', '--python', python, 'install', '--no-index', wheel]);
  return python;
}

/** Saves each example under the name in its first line, and returns the names. */
function saveExamples(guide: string, folder: string, address: string): string[] {
  return [...guide.matchAll(/^```python\n(.*)\n([\s\S]*?)^```/gm)].map(([, first, code]) => {
    const name = /^# (\w+\.py)$/.exec(first!)?.[1];
    assert.ok(name, `an example starts with ${first} instead of its file name`);
    writeFileSync(join(folder, name), code!.replaceAll('tcp://127.0.0.1:7400', address));
    return name;
  });
}

/** Installs the wheel, starts a dispatcher and runs the examples that every version of the guide has. */
export async function followGuide(t: TestContext, guide: string) {
  const folder = temporaryFolder(t);
  const { services, defaults } = JSON.parse(read('config/demo.json')) as { services: object[]; defaults: object };
  const { daemon } = await InProcessDaemon.open(t, {
    listen: ['tcp://127.0.0.1:*'],
    dataDirectory: 'data',
    defaults,
    services: [
      ...services.filter((service) => !('source' in service)),
      { code: 1140, keep: 'lastPerKey' },
      { code: 1300, push: true, params: { properties: { user: { type: 'string' } }, required: ['user'] } },
    ],
    log: { level: 'error' },
  });
  const address = daemon.dispatcher.addresses[0]!;
  const untested = new Set(saveExamples(guide, folder, address));
  const python = await installWheel(t, folder);
  const options = { cwd: folder, env: CLEAN };
  const commandOf = (name: string) => {
    assert.ok(untested.delete(name), `the guide has no example ${name}`);
    return [python, name];
  };

  await t.test('the examples pass mypy --strict against the installed package', async (t) => {
    // The environment has no FastAPI.
    const files = [...untested].filter((name) => name !== 'app.py');
    await succeed(t, [pythonTool('mypy'), '--strict', '--python-executable', python, ...files], options);
  });

  const provider = start(t, commandOf('provider.py'), options);

  await t.test('a Python and a TypeScript subscriber share one upstream subscription', async (t) => {
    const client = await connect(address, { onWaiting() {} });
    t.after(() => client.close());
    let received = 0;
    client.subscribe(1001, { params: { symbol: 'ACME', interval: 0.5 } }, () => received++).on('waiting', () => {});
    await provider.until(() => received > 0, 'the TypeScript subscriber has a price');
    assert.match(await succeed(t, commandOf('subscriber.py'), options), /^(ACME \{'price': [\d.]+\}\n){3}$/);
    assert.match(await succeed(t, commandOf('blocking.py'), options), /^\{'sum': 5\}\n\{"price":[\d.]+\}\n$/);
    assert.deepEqual(provider.lines, ['started ACME']);
  });

  await t.test('events arrive with messages', async (t) => {
    assert.match(await succeed(t, commandOf('events.py'), options), /^status: live.*\n(.*\n)*price: [\d.]+\n$/m);
  });

  await t.test('Ctrl-C runs the cleanup of the provider', async () => {
    await provider.kill('SIGINT');
    const count = (word: string) => provider.lines.filter((line) => line.startsWith(word)).length;
    assert.equal(count('stopped'), count('started'));
    assert.doesNotMatch(provider.err, /Warning|never retrieved|failed/);
    await until(() => daemon.dispatcher.peers.size === 0, 'all sessions have ended');
  });

  await t.test('the worker handles the published jobs and stops on SIGTERM', async (t) => {
    assert.equal(await succeed(t, commandOf('publisher.py'), options), '1\n[2, 3]\n');
    const worker = start(t, commandOf('worker.py'), options);
    await worker.until(() => worker.lines.length === 3, 'the worker has handled three jobs');
    assert.equal(await worker.kill('SIGTERM'), 0);
    assert.deepEqual(worker.lines, ['billing order 7', 'billing order 8', 'billing order 9']);
    assert.equal(await succeed(t, commandOf('audit.py'), options), "1 {'order': 7}\n");
  });

  return { folder, untested, options, commandOf };
}
