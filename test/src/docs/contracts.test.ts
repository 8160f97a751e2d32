// Runs the programs of docs/contracts.md.
import assert from 'node:assert/strict';
import { join } from 'node:path';
import { test } from 'node:test';
import { connect } from '@trunkline/subscriber';
import { createProject, TSX } from '../contract/project.js';
import { run } from '../package/installation.js';
import { FROM_SOURCE, start } from '../python/programs.js';
import { runScript, trunkline } from '../support/command.js';
import { quiet } from '../support/in-process-daemon.js';
import { freePort } from '../support/process-system.js';
import { pythonTool, requires } from '../support/requirements.js';
import { SECRET, signWithSecret } from '../support/shared-secret.js';
import { read, root } from './repository.js';

test('the programs of the guide to contracts', async (t) => {
  const { cwd, write, exportContract } = createProject(t, ['zod', 'tsx', '@types']);
  const address = `tcp://127.0.0.1:${await freePort()}`;
  const guide = read('docs/contracts.md').replaceAll('tcp://127.0.0.1:7400', address).replace(':7480', ':0');
  for (const [, code, name] of guide.matchAll(/^```\w+\n((?:\/\/|#) (\S+)\n[\s\S]*?)^```/gm)) write(name!, code!);
  write('trunkline.json', /^```json\n([\s\S]*?)^```/m.exec(guide)![1]!);
  for (const [, line] of guide.matchAll(/^npx trunkline contract (.*)/gm))
    assert.equal((await exportContract(...line!.split(' '))).exit, 0);
  const token = signWithSecret({ sub: 'ada' });
  const env = { BACKEND_TOKEN: 'the-token-of-the-backend-in-this-test', JWT_SECRET: SECRET, CUSTOMER_JWT: token };
  trunkline(t, ['dispatcher'], { cwd, env });

  await t.test('the TypeScript programs compile, and the customer is notified of an order', async (t) => {
    const options = '--ignoreConfig --strict --noEmit --skipLibCheck --module nodenext --types node'.split(' ');
    const tsc = join(root, 'node_modules/typescript/bin/tsc');
    await run(t, cwd, process.execPath, tsc, ...options, 'backend.ts', 'customer.ts');
    const backend = runScript(t, [TSX, 'backend.ts'], { cwd, env });
    const customer = runScript(t, [TSX, 'customer.ts'], { cwd, env });
    assert.deepEqual([await customer.exited, customer.out], [0, '200\n1\nboots has shipped\n']);
    assert.equal(await backend.kill(), 0);
  });

  await t.test('Python serves the call', requires('python-tools'), async (t) => {
    start(t, [pythonTool('python'), 'quote.py'], { cwd, env: { ...FROM_SOURCE, ...env } });
    await using client = await connect(address, { ...quiet, token });
    assert.deepEqual((await client.request(1120, { params: { kg: 2 } })).json(), { cents: 200 });
    await assert.rejects(client.request(1120, { params: { kg: 0 } }), { code: 'PARAMS_INVALID' });
  });
});
