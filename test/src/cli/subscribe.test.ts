import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { test } from 'node:test';
import { connect } from '@trunkline/publisher';
import { startDaemon } from '../support/cli-daemon.js';
import { trunkline } from '../support/command.js';
import { trunklineInProcess } from '../support/in-process-command.js';
import { InProcessDaemon } from '../support/in-process-daemon.js';

const silent = { debug() {}, info() {}, warn() {}, error() {} };

test('sub --json prints one object per line with exact numbers, and exits after --count', async (context) => {
  const daemon = await InProcessDaemon.start(context, [{ code: 1001, keep: { ring: 10 } }]);
  const provider = await connect(daemon.address, { log: silent });
  context.after(() => provider.close());
  provider.provide(1001, (subscription) => {
    subscription.respond('{"n": 12345678901234567890,\n"x": 1}', { json: true, tag: 't', key: 'k' });
    subscription.respond('text', { attrs: { big: 9007199254740993n, none: Number.NaN, raw: Uint8Array.of(1, 2) } });
    subscription.respond(Uint8Array.of(0xff, 0xfe));
    subscription.respond('\u001b[2Jred');
  });
  const where = ['--dispatcher', daemon.address];
  const json = trunkline(context, ['sub', '1001', '--json', '--count', '3', ...where]);
  assert.equal(await json.exited, 0, json.err);
  assert.equal(json.lines.length, 4, json.out);
  assert.match(
    json.lines[0]!,
    /^\{"event":"status","state":"live","reason":"","generation":\d+,"sequence":\d+,"epoch":"[0-9a-f]+"\}$/,
  );
  const [first, second, third] = json.lines
    .slice(1)
    .map((line) =>
      line.replace(/"snapshot":(true|false)/, '"snapshot":0').replace(/"generation":\d+/, '"generation":1'),
    );
  assert.equal(
    first,
    '{"code":1001,"sequence":1,"generation":1,"snapshot":0,"tag":"t","key":"k","attrs":{},' +
      '"body":{"n": 12345678901234567890, "x": 1}}',
  );
  assert.equal(
    second,
    '{"code":1001,"sequence":2,"generation":1,"snapshot":0,"tag":"","key":"",' +
      '"attrs":{"big":9007199254740993,"none":{"double":"NaN"},"raw":{"base64":"AQI="}},"body":"text"}',
  );
  assert.equal(JSON.parse(third!).body.base64, '//4=');

  const people = trunklineInProcess(context, ['sub', '1001', '--count', '4', ...where]);
  assert.equal(await people.exited, 0, people.err);
  assert.match(people.out, /\n4 .*\\x1b\[2Jred\n/);

  const filtered = trunklineInProcess(context, [
    'sub',
    '1001',
    '--filter',
    'tag == "t"',
    '--count',
    '1',
    '--json',
    ...where,
  ]);
  assert.equal(await filtered.exited, 0, filtered.err);
  assert.equal(filtered.objects.at(-1)!.tag, 't');
});

test('rejections, timeouts and signals produce the documented exit codes', async (context) => {
  const daemon = await InProcessDaemon.start(context, [{ code: 1 }, { code: 2 }]);
  const where = ['--dispatcher', daemon.address];
  const provider = await connect(daemon.address, { log: silent });
  context.after(() => provider.close());
  provider.provide(1, (subscription) =>
    subscription.params === undefined ? undefined : { echo: subscription.params },
  );

  const unknown = trunkline(context, ['sub', '9', '--json', ...where]);
  const filter = trunklineInProcess(context, ['sub', '1', '--filter', 'tag ==', ...where]);
  const nobody = trunkline(context, ['sub', '2', '--timeout', '200ms', ...where]);
  const unanswered = trunklineInProcess(context, ['request', '1', '--timeout', '200ms', ...where]);
  const refused = trunklineInProcess(context, ['request', '9', ...where]);
  const answered = trunkline(context, ['request', '1', '--params', '{"b":[1,2],"a":9}', ...where]);
  const admin = trunkline(context, ['streams', '--timeout', '300ms', '--dispatcher', 'tcp://127.0.0.1:9']);

  assert.equal(await unknown.exited, 3);
  assert.match(unknown.err, /^trunkline: UNKNOWN_SERVICE: /);
  assert.deepEqual(
    unknown.objects.map(({ event, code }) => [event, code]),
    [
      ['error', 'UNKNOWN_SERVICE'],
      ['end', 'UNKNOWN_SERVICE'],
    ],
  );
  assert.equal(await filter.exited, 3);
  assert.match(filter.err, /FILTER_INVALID/);
  assert.equal(await nobody.exited, 4);
  assert.match(nobody.err, /TIMEOUT/);
  assert.equal(await unanswered.exited, 4);
  assert.equal(await refused.exited, 3);
  assert.match(refused.err, /UNKNOWN_SERVICE/);
  assert.equal(await answered.exited, 0, answered.err);
  assert.match(answered.out, /^\{"echo":\{"a":9,"b":\[1,2\]\}\}\n$/);
  assert.equal(await admin.exited, 4);
  assert.match(admin.err, /cannot connect to a dispatcher at tcp:\/\/127\.0\.0\.1:9/);

  const open = trunkline(context, ['sub', '1', '--json', ...where]);
  await open.until(() => open.objects[0]?.state === 'live', 'the stream is live');
  assert.equal(await open.kill('SIGINT'), 0);
  assert.equal(open.complaints, '');
});

test('a slow dispatcher is reported as a timeout, not as unreachable', async (context) => {
  const local = await InProcessDaemon.start(context, [{ code: 1 }]);
  const ask = context.mock.method(local.dispatcher.admin, 'ask', () => new Promise(() => {}));
  // Retry with a longer timeout if the command timed out before sending its request.
  for (let seconds = 1; ; seconds *= 2) {
    const late = trunkline(context, ['streams', '--timeout', `${seconds}s`, '--dispatcher', local.address]);
    assert.equal(await late.exited, 4);
    if (ask.mock.callCount() === 0) continue;
    assert.match(late.err, /TIMEOUT: the dispatcher at \S+ did not respond within \d+ ms; increase --timeout/);
    return;
  }
});

test('sub waits for an unavailable dispatcher and survives its restart', async (context) => {
  const daemon = await startDaemon(context, { services: [{ code: 1, keep: 'last' }] });
  await daemon.kill();
  const sub = trunkline(context, ['sub', '1', '--json', '--dispatcher', daemon.address]);
  await sub.until(() => sub.objects[0]?.state === 'disconnected', 'the command reports that it is disconnected');
  await daemon.start();
  const provider = await connect(daemon.address, { log: silent });
  context.after(() => provider.close());
  provider.provide(1, (subscription) => {
    subscription.respond('here');
  });
  const bodies = () => sub.objects.filter(({ body }) => body === 'here').length;
  await sub.until(() => bodies() === 1, 'the first response arrives');
  await daemon.kill();
  await daemon.start();
  await sub.until(() => bodies() === 2, 'the command has resubscribed');
  const seen = () => sub.objects.map(({ event, state, body }) => (event === 'status' ? state : body));
  await sub.until(() => seen().at(-1) === 'live', 'the value is live');
  const sinceRestart = seen().slice(seen().lastIndexOf('disconnected'));
  assert.deepEqual(
    sinceRestart.filter((each) => each === 'here' || each === 'live'),
    ['here', 'live'],
  );
  assert.equal(await sub.kill('SIGTERM'), 0);
});

test('list commands show the dispatcher state, and kick closes a session', async (context) => {
  const daemon = await InProcessDaemon.start(context, [{ code: 1, name: 'one' }]);
  const where = ['--dispatcher', daemon.address];
  const provider = await connect(daemon.address, { name: 'source', log: silent });
  context.after(() => provider.close());
  provider.provide(1, (subscription) => {
    subscription.respond('x');
  });
  const sub = trunkline(context, ['sub', '1', '--params', '{"a":1}', '--json', ...where]);
  await sub.until(() => sub.objects.length === 2, 'a response arrives');

  const show = async (name: string): Promise<Record<string, unknown>[]> => {
    const json = trunklineInProcess(context, [name, '--json', ...where]);
    const people = trunklineInProcess(context, [name, ...where]);
    assert.equal(await json.exited, 0, json.err);
    assert.equal(await people.exited, 0, people.err);
    assert.ok(people.lines.length > 1, people.out);
    return [JSON.parse(json.out)].flat();
  };
  const [streams, providers, services, sessions, status] = await Promise.all(
    ['streams', 'providers', 'services', 'sessions', 'status'].map(show),
  );
  assert.equal(streams!.length, 1);
  const { code, service, params, status: state, subscribers, lanes, upstreams } = streams![0]!;
  assert.deepEqual([code, service, params, state, subscribers, lanes], [1, 'one', '{"a":1}', 'live', 1, 1]);
  assert.deepEqual(upstreams, [{ provider: 'source', state: 'live' }]);
  assert.deepEqual([providers!.length, providers![0]!.name, providers![0]!.up], [1, 'source', true]);
  assert.equal(services![0]!.subscribers, 1);
  assert.deepEqual(status![0]!.addresses, [daemon.address]);
  const session = sessions!.find(({ name }) => String(name).startsWith('trunkline-sub-'))!;

  const kick = trunklineInProcess(context, ['kick', String(session.id), ...where]);
  assert.equal(await kick.exited, 0, kick.err);
  assert.equal(await sub.exited, 1);
  assert.match(sub.err, /KICKED/);
  const again = trunklineInProcess(context, ['kick', String(session.id), ...where]);
  assert.equal(await again.exited, 1);
  assert.match(again.err, /session \d+ does not exist/);
});

test('reload accepts the send handler leastLoaded, unless a new module replaces it', async (context) => {
  const daemon = await startDaemon(context, { services: [{ code: 1 }] });
  const reload = async (more: object) => {
    daemon.configure({ services: [{ code: 1, sendHandler: 'leastLoaded' }], ...more });
    const command = trunklineInProcess(context, ['reload', '--dispatcher', daemon.address]);
    return `${await command.exited} ${command.err}`;
  };
  writeFileSync(`${daemon.folder}/own.mjs`, 'export default () => ({ choose: (_, providers) => providers });');
  const modules = { sendHandlers: { leastLoaded: { path: './own.mjs' } } };
  assert.match(await reload({ modules }), /^3 .*a module that needs a restart: leastLoaded/);
  assert.equal(await reload({}), '0 ');
});

test('reload applies a changed file and reports the changes or the errors', async (context) => {
  const daemon = await startDaemon(context, { services: [{ code: 1, name: 'one' }], drain: '20s' });
  const reload = async (...more: string[]) => {
    const command = trunklineInProcess(context, ['reload', '--dispatcher', daemon.address, ...more]);
    return { exit: await command.exited, out: command.out, err: command.err };
  };
  const configure = (changed: object) =>
    writeFileSync(daemon.file, JSON.stringify({ ...changed, listen: ['tcp://127.0.0.1:0'] }));
  configure({ services: [{ code: 1, name: 'one' }] });
  const restart = 'needs a restart: listen\n';
  assert.deepEqual(await reload(), { exit: 0, out: restart, err: '' });
  const services = [
    { code: 1, name: 'one', probeAfter: '7s' },
    { code: 2, name: 'two' },
  ];
  configure({ services, drain: '3s' });
  const { exit, out } = await reload();
  assert.deepEqual([exit, out], [0, `added: two\nchanged: one (probeAfter)\napplied: drain\n${restart}`]);
  configure({ services: [...services, { code: 2, name: 'again' }] });
  const refused = await reload();
  assert.equal(refused.exit, 3);
  assert.match(refused.err, /CONFIG_INVALID: .*services\[2\]/s);
  configure({ services: [{ code: 1, name: 'one' }], drain: '3s' });
  const { exit: done, out: report } = await reload('--json');
  assert.equal(done, 0);
  const changed = [{ name: 'one', fields: ['probeAfter'] }];
  const queues = { added: [], removed: [], changed: [] };
  const expected = { unchanged: false, added: [], removed: ['two'], changed, live: [], restart: ['listen'] };
  assert.deepEqual(JSON.parse(report), { ...expected, queues, ended: 0, moved: 0, effects: [] });
});
