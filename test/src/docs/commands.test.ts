// Runs the programs of docs/commands.md.
import assert from 'node:assert/strict';
import { join } from 'node:path';
import { test } from 'node:test';
import { command, connect } from '@trunkline/subscriber';
import { createProject } from '../contract/project.js';
import { run } from '../package/installation.js';
import { runScript } from '../support/command.js';
import { InProcessDaemon, quiet } from '../support/in-process-daemon.js';
import { SECRET, signWithSecret } from '../support/shared-secret.js';
import { blocksOf, root } from './repository.js';

const BACKEND_TOKEN = 'the-token-of-the-backend-in-this-test';

test('the backend of the guide to commands stores one order per user and key, also across a restart', async (t) => {
  const block = blocksOf('docs/commands.md');
  const { cwd, write, exportContract } = createProject(t, ['zod', '@types']);
  write('orders.ts', block('typescript'));
  write('backend.ts', block('typescript', 1));
  const options = '--ignoreConfig --strict --noEmit --skipLibCheck --module nodenext --types node'.split(' ');
  const tsc = join(root, 'node_modules/typescript/bin/tsc');
  await run(t, cwd, process.execPath, tsc, ...options, '--allowImportingTsExtensions', 'backend.ts');
  assert.equal((await exportContract('orders.ts', 'orders.json')).exit, 0);

  /** Places an order through a new dispatcher, which knows no key, and a new backend. */
  const place = async (user: string) => {
    const { address } = await InProcessDaemon.start(t, [], {
      contracts: [join(cwd, 'orders.json')],
      tokens: [BACKEND_TOKEN],
      access: { roles: { customer: { subscribe: ['place'] } }, jwt: { secret: SECRET, defaultRole: 'customer' } },
    });
    write('backend.ts', `${block('typescript', 1).replace('tcp://127.0.0.1:7400', address)}console.log('ready');`);
    const backend = runScript(t, ['backend.ts'], { cwd, env: { BACKEND_TOKEN } });
    await backend.until(() => backend.out.includes('ready'), 'the backend has connected');
    await using client = await connect(address, { ...quiet, token: signWithSecret({ sub: user }) });
    const answer = await command(client, 1131, { params: { item: 'boots' }, execution: 'key' });
    assert.equal(await backend.kill(), 0, backend.err);
    return answer.json();
  };
  assert.deepEqual(await place('ada'), { id: 1, item: 'boots' });
  assert.deepEqual(await place('ada'), { id: 1, item: 'boots' });
  assert.deepEqual(await place('bob'), { id: 2, item: 'boots' });
});
