import assert from 'node:assert/strict';
import { test } from 'node:test';
import { checkFiles, formatChecks } from '@trunkline/dispatcher/internal';
import { until } from '../support/wait.js';
import { observe, startSources } from './harness.js';
import { answering, BROKEN, moduleProject } from './module-project.js';

test('check reports modules that cannot be loaded, and runs none in its own process', async (t) => {
  const { write, source, services } = await moduleProject(t);
  const modules = {
    good: answering('1', 'globalThis.hasRunModule = true; setInterval(() => {}, 1000);'),
    syntax: BROKEN,
    missing: answering('1', "import 'no-such-package';"),
    named: 'export const message = () => {};',
    secret: answering('1', 'JSON.parse(process.env.NO_SUCH_KEY);'),
    unsettled: 'await new Promise(() => {});',
  };
  for (const [name, text] of Object.entries(modules)) write(`${name}.mjs`, text);
  const names = Object.keys(modules);
  const sources = Object.fromEntries(names.map((name) => [name, source(`${name}.mjs`)]));
  const input = { listen: ['tcp://127.0.0.1:0'], sources, services: services(...names) };
  const lines = formatChecks(await checkFiles([write('trunkline.json', JSON.stringify(input))]));
  const expected = [
    /:1:\d+: \$\.sources\.syntax\.module: .* cannot be loaded: Unexpected token .*\(syntax\.mjs:2\)$/,
    /named\.module: \/.*default export must be a function/,
    /missing\.module: warning: .*no-such-package/,
    /secret\.module: warning: .*JSON/,
    /unsettled\.module: warning: .*did not finish loading/,
  ];
  assert.equal(lines.length, expected.length, lines.join('\n'));
  for (const [at, pattern] of expected.entries()) assert.match(lines[at]!, pattern);
  assert.ok(!('hasRunModule' in globalThis));
});

test('a broken module never replaces a working one, even after a restart of the sources process', async (t) => {
  const { write, source, services } = await moduleProject(t);
  const text = answering('[unit, process.pid]', "import { unit } from './unit.mjs';");
  write('unit.mjs', 'export const unit = "old";');
  write('meter.mjs', text);
  const { local, client } = await startSources(t, { meter: source('meter.mjs') }, services('meter'));
  const seen = observe(client, 1);
  await until(() => seen.texts.length > 0, 'the module works');
  const [, pid] = JSON.parse(seen.texts[0]!);

  write('unit.mjs', BROKEN);
  await assert.rejects(local.daemon.reloadOrThrow(), /the module of the source meter: .*\(unit\.mjs:2\)/);
  write('meter.mjs', BROKEN);
  const warning = 'a module is broken: keeping its previous code';
  await until(() => local.logged.some(({ msg }) => msg === warning), 'the saved file is rejected');
  assert.deepEqual(seen.reasons, []);
  process.kill(pid, 'SIGKILL');
  await until(() => seen.texts.at(-1) !== seen.texts[0], 'the new process answers');
  assert.match(seen.texts.at(-1)!, /old/);

  write('unit.mjs', 'export const unit = "new";');
  write('meter.mjs', text);
  await until(() => seen.texts.at(-1)!.includes('new'), 'the repaired file takes effect without a reload');
});

test('a module that is broken at the start affects only its source, and a reload reads packages and imports', async (t) => {
  const { api, write, source, services } = await moduleProject(t);
  const install = (version: number) => {
    write('node_modules/parser/package.json', '{"main":"index.js"}');
    write('node_modules/parser/index.js', "module.exports = require('./version.js');");
    write('node_modules/parser/version.js', `module.exports = ${version};`);
  };
  write('scale.mjs', 'export default 1;');
  write('news.mjs', answering('parser * scale', "import parser from 'parser'; import scale from './scale.mjs';"));
  write('daily.mjs', answering('"daily"'));
  const daily = { code: 2, source: { name: 'daily', path: '/daily', every: '24h' } };
  const sources = { news: source('news.mjs'), daily: source('daily.mjs') };
  const { local, client } = await startSources(t, sources, [...services('news'), daily]);
  const [news, other] = [observe(client, 1), observe(client, 2)];
  await until(() => /'parser'/.test(news.reasons.join()) && other.texts.length > 0, 'only one source is stale');
  assert.ok(local.logged.some(({ msg }) => msg === 'a module is broken: its source is stale'));
  install(2);
  await local.daemon.reloadOrThrow();
  await until(() => news.texts.at(-1) === '2', 'the package is found');
  install(3);
  write('scale.mjs', 'export default 10;');
  await local.daemon.reloadOrThrow();
  await until(() => news.texts.at(-1) === '30', 'the package and the import have changed');
  assert.equal(api.requests.filter(({ url }) => url === '/daily').length, 1);
});

test('an unhandled rejection or exception of a module is a failure of its source only', async (t) => {
  const { write, source, services } = await moduleProject(t);
  const faults = {
    rejection: "Promise.reject('rejected')",
    timer: "setTimeout(() => { throw new Error('thrown'); })",
    microtask: "queueMicrotask(() => { throw new Error('queued'); })",
    ignored: "context.fetch('invalid://')",
  };
  const names = Object.keys(faults);
  for (const [name, fault] of Object.entries(faults))
    write(`${name}.mjs`, answering(`(++calls === 1 && ${fault}, calls > 1)`, 'let calls = 0;'));
  const sources = Object.fromEntries(names.map((name) => [name, source(`${name}.mjs`)]));
  const { local, client } = await startSources(t, sources, services(...names));
  const streams = names.map((_, at) => observe(client, at + 1));
  const failed = () => local.logged.filter(({ problem }) => /^the module failed/.test(String(problem)));
  await until(
    () => failed().length >= 4 && streams.every(({ texts }) => texts.at(-1) === 'true'),
    'all have recovered',
  );
  const problems = Object.fromEntries(failed().map(({ source, problem }) => [source, String(problem).split(': ')[1]]));
  assert.deepEqual(
    { ...problems, ignored: '' },
    { rejection: 'rejected', timer: 'thrown', microtask: 'queued', ignored: '' },
  );
  assert.equal(local.logged.filter(({ msg }) => msg === 'sources process started').length, 1);
});

test('a changed secret in the options reaches the module and repeats the polls, like another option', async (t) => {
  const { api, write, source, services } = await moduleProject(t);
  write('sign.mjs', 'export default ({ options: { token } }) => ({ request: () => ({ headers: { token } }) });');
  const token = `\${file:${write('token', 'first-token')}}`;
  const sourcesWith = (unit: string) => ({ api: source('sign.mjs', { options: { token, unit } }) });
  const all = [...services('api'), { code: 2, source: { name: 'api', path: '/daily', every: '24h' } }];
  const { client, reload } = await startSources(t, sourcesWith('meters'), all);
  const streams = [observe(client, 1), observe(client, 2)];
  const dailies = () => api.requests.filter(({ url }) => url === '/daily').length;
  await until(() => streams.every(({ texts }) => texts.length > 0), 'both URLs are polled');
  write('token', 'second-token');
  await until(() => api.requests.filter(({ headers }) => headers.token === 'second-token').length > 2, 'it is used');
  await until(() => dailies() === 2, 'the secret applies to the daily value');
  await reload(sourcesWith('inches'), all);
  await until(() => dailies() === 3, 'the other option applies to the daily value');
});
