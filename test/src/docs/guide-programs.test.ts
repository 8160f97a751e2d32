// Runs the programs of the guides that use third-party packages, as a user would.
import assert from 'node:assert/strict';
import { mkdirSync, symlinkSync, writeFileSync } from 'node:fs';
import { basename, join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { temporaryFolder } from '../support/cli-daemon.js';
import { type RunningCommand, runScript, trunkline } from '../support/command.js';
import { InProcessDaemon } from '../support/in-process-daemon.js';
import { requires } from '../support/requirements.js';
import { until } from '../support/wait.js';
import { filesUnder, read, root } from './repository.js';

/** Returns the services of an example's folder, and its programs by file name. */
function exampleIn(folder: string) {
  const programs = filesUnder(folder, '.mjs').map((path) => [basename(path), read(path)] as const);
  return { services: JSON.parse(read(`${folder}/trunkline.json`)).services, programs };
}

/** Starts an example's services, and writes its programs to a project that has the package `name` from `modules`. */
async function follow(t: TestContext, example: ReturnType<typeof exampleIn>, modules: string, name: string) {
  const { address } = await InProcessDaemon.start(t, example.services);
  const cwd = temporaryFolder(t);
  mkdirSync(join(cwd, 'node_modules'));
  symlinkSync(root, join(cwd, 'node_modules/trunkline'));
  symlinkSync(join(root, modules, name), join(cwd, 'node_modules', name));
  for (const [file, code] of example.programs)
    writeFileSync(join(cwd, file), code.replaceAll('tcp://127.0.0.1:7400', address));
  return { address, run: (file: string) => runScript(t, [file], { cwd }) };
}

/** Returns the span with a name, as the console exporter has printed it. */
async function spanOf(program: RunningCommand, name: string) {
  const find = () => program.out.match(/^\{\n[\s\S]*?^\}/gm)?.find((span) => span.includes(`name: '${name}'`));
  await until(() => find() !== undefined, `the span ${name} has ended`, 60_000);
  const field = (pattern: string) => new RegExp(`^  ${pattern}: '([\\da-f]+)'`, 'm').exec(find()!)?.[1];
  return { trace: field('traceId'), id: field('id'), parent: field('  spanId') };
}

test('the tracing example follows one trace through a call and a job', requires('opentelemetry'), async (t) => {
  const { address, run } = await follow(t, exampleIn('examples/tracing'), 'test/tools/node_modules', '@opentelemetry');
  const [worker, provider, caller] = [run('worker.mjs'), run('provider.mjs'), run('caller.mjs')];
  assert.equal(await caller.exited, 0, caller.err + provider.err);
  const checkout = await spanOf(caller, 'checkout');
  const order = await spanOf(provider, 'place order');
  const receipt = await spanOf(worker, 'send receipt');
  assert.deepEqual([checkout.trace?.length, checkout.id?.length, checkout.parent], [32, 16, undefined]);
  assert.deepEqual([order.trace, order.parent], [checkout.trace, checkout.id]);
  assert.deepEqual([receipt.trace, receipt.parent], [checkout.trace, order.id]);

  provider.out = '';
  assert.equal(await trunkline(t, ['request', '1002', '--params', '{"id":7}', '--dispatcher', address]).exited, 0);
  assert.equal((await spanOf(provider, 'place order')).parent, undefined);
});

test('the protobuf example answers its caller, trunkline request --raw and a filter', async (t) => {
  const { address, run } = await follow(t, exampleIn('examples/protobuf'), 'node_modules', 'protobufjs');
  const [provider, caller] = [run('provider.mjs'), run('caller.mjs')];
  assert.deepEqual([await caller.exited, caller.out], [0, '42.5\n'], caller.err + provider.err);

  const quote = ['1003', '--params', '{"symbol":"ACME"}', '--dispatcher', address];
  const raw = trunkline(t, ['request', ...quote, '--raw']);
  raw.child.stdout!.setEncoding('hex');
  assert.deepEqual([await raw.exited, raw.out], [0, '0a0441434d45110000000000404540']);
  const filtered = trunkline(t, ['sub', ...quote, '--filter', 'attrs.price > 40', '--json']);
  assert.equal(await filtered.exited, 0);
  assert.match(filtered.out, /application\/x-protobuf/);
});
