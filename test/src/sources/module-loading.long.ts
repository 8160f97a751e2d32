import assert from 'node:assert/strict';
import { test } from 'node:test';
import { trunkline } from '../support/command.js';
import { InProcessDaemon } from '../support/in-process-daemon.js';
import { until } from '../support/wait.js';
import { connectClient, observe, startSources } from './harness.js';
import { answering, BROKEN, moduleProject } from './module-project.js';

test('a module that is slow or never finishes loading holds up no other source', async (t) => {
  const { write, source, services } = await moduleProject(t);
  write('endless.mjs', 'for (;;);');
  write('slow.mjs', answering('"slow"', 'await new Promise((done) => setTimeout(done, 6000));'));
  write('good.mjs', answering('"good"'));
  const names = ['endless', 'slow', 'good'];
  const sources = Object.fromEntries(names.map((name) => [name, source(`${name}.mjs`)]));
  // With a short interval, a busy machine reports the first poll as late before it fails.
  const polled = services(...names).map((service) => ({ ...service, source: { ...service.source, every: '5s' } }));
  const { client } = await startSources(t, sources, polled);
  const [endless, slow, good] = names.map((_, at) => observe(client, at + 1));
  await until(() => good!.texts.length > 0 && endless!.reasons.length > 0, 'the good module works');
  assert.match(endless!.reasons[0]!, /still loading/);
  await until(() => slow!.texts.length > 0, 'the slow module works', 60_000);
  await until(() => /did not load within 30 s/.test(endless!.reasons.join()), 'the loop is ended', 60_000);
});

test('trunkline sources keeps a working module, survives its rejections and reloads its imports', async (t) => {
  const { write, source, services } = await moduleProject(t);
  const text = answering('(++calls === 1 && Promise.reject(), unit)', "import unit from './unit.mjs'; let calls = 0;");
  write('unit.mjs', 'export default 1;');
  write('meter.mjs', text);
  const file = write(
    'sources.json',
    JSON.stringify({ sources: { meter: source('meter.mjs') }, services: services('meter') }),
  );
  const { address } = await InProcessDaemon.start(t, [{ code: 1, providers: 'dynamic', keep: 'last' }]);
  const runner = trunkline(t, ['sources', '--config', file, '--dispatcher', address]);
  const logs = (part: string) => runner.until(() => runner.err.includes(part), part);
  await logs('sources started');
  const seen = observe(await connectClient(t, address), 1);
  await logs('the module failed');
  write('meter.mjs', BROKEN);
  await logs('keeping its previous code');
  runner.child.kill('SIGHUP');
  await logs('reload: refused');
  write('meter.mjs', text);
  write('unit.mjs', 'export default 2;');
  runner.child.kill('SIGHUP');
  await until(() => seen.texts.at(-1) === '2', 'the import has changed');
  assert.equal(await runner.kill(), 0);
});
