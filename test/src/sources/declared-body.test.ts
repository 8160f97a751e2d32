import assert from 'node:assert/strict';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { TEXT } from '../../../dispatcher/dist/sources/process/declared-body.js';
import { temporaryFolder } from '../support/cli-daemon.js';
import { trunkline } from '../support/command.js';
import { CENTRE, CODE, EDGE } from '../support/topologies.js';
import { until } from '../support/wait.js';
import { FEEDS, FeedSystem } from './feed-system.js';
import { startApi, startSources } from './harness.js';
import { HOUR, machineOf } from './saving-machine.js';
import { PATIENCE } from './servers.js';
import { RecordingSubscription, SimulatedApi } from './simulated-api.js';

const bodyWith = (...names: string[]) => ({
  type: 'object',
  properties: Object.fromEntries(names.map((name) => [name, { type: ['string', 'number'] }])),
  required: names,
});
const ID = bodyWith('id');
const NAMED = bodyWith('id', 'name');
const ADA = { id: 1, name: 'Ada', login: 'ada', token: 'secret' };
const LIST = { each: '/*', key: '/login', where: { '/token': ['secret', 'renewed'] } };

function contractFile(t: TestContext) {
  const file = join(temporaryFolder(t), 'contract.json');
  const write = (services: object) => writeFileSync(file, JSON.stringify({ contract: 1, services }));
  return { contracts: [file], write };
}

/** Returns a function that starts a runner for an API that lists Ada. */
function startsOf(t: TestContext) {
  const start = machineOf(t);
  return (service: object, others: object[] = []) => {
    const api = start({ service: { ...LIST, ...service }, others: others.map((each) => ({ ...LIST, ...each })) });
    api.answer = () => ({ body: JSON.stringify([ADA]) });
    return api;
  };
}

test('a poll selects from whole items, and sends no change of an undeclared field', async (t) => {
  const api = startsOf(t)({ contractBody: ID });
  const events = await api.read();
  api.answer = () => ({ body: JSON.stringify([{ ...ADA, token: 'renewed' }]) });
  await api.run(HOUR);
  assert.deepEqual([events, api.requests.length], [['ada={"id":1}', 'loaded'], 2]);
  api.answer = () => ({ body: JSON.stringify([{ ...ADA, id: ADA }]) });
  await api.run(HOUR);
  assert.match(
    events.slice(2).join(),
    /^stale: a value of the source does not fit the contract: body\.id is an object/,
  );
});

for (const [name, more] of Object.entries({
  poll: {},
  batch: { path: '/?ids={$keys}', batch: { key: '{id}', at: '/id' } },
})) {
  test(`the saved result of a ${name} has only declared fields, and belongs to its body`, async (t) => {
    const start = startsOf(t);
    const first = start({ ...more, contractBody: ID });
    const saves = t.mock.method(first.record, 'set');
    await first.read();
    assert.equal(saves.mock.callCount(), 1);
    assert.doesNotMatch(saves.mock.calls[0]!.arguments[2], /secret|Ada/);
    const same = start({ ...more, contractBody: ID });
    assert.deepEqual([await same.read(), same.requests.length], [['ada={"id":1}', 'loaded'], 0]);
    same.answer = () => ({ body: JSON.stringify([{ ...ADA, login: 'lovelace' }]) });
    await same.run(HOUR);
    assert.deepEqual(await same.read(), ['lovelace={"id":1}', 'loaded']);
    const wider = start({ ...more, contractBody: NAMED });
    assert.deepEqual([await wider.read(), wider.requests.length], [['ada={"id":1,"name":"Ada"}', 'loaded'], 1]);
  });

  test(`a whole response that a ${name} has saved earlier is restored without undeclared fields`, async (t) => {
    const start = startsOf(t);
    await start(more).read();
    const api = start({ ...more, contractBody: ID });
    assert.deepEqual([await api.read(), api.requests.length], [['ada={"id":1}', 'loaded'], 0]);
  });
}

test('services that share a request restore their own fields', async (t) => {
  const start = startsOf(t);
  const readAll = async (api: ReturnType<typeof start>, count: number) => {
    const rows: unknown[] = [];
    for (let at = 0; at < count; at++) rows.push((await api.read(1, at))[0]);
    return [...rows, api.requests.length];
  };
  const rows = ['ada={"id":1}', 'ada={"id":1,"name":"Ada"}', `ada=${JSON.stringify(ADA)}`];
  const others = [{ contractBody: NAMED }, {}];
  assert.deepEqual(await readAll(start({ contractBody: ID }, others), 3), [...rows, 1]);
  assert.deepEqual(await readAll(start({ contractBody: ID }, others), 3), [...rows, 0]);
  const api = start({ contractBody: ID }, [{ saveResults: false }]);
  await api.read();
  const events = await api.read(1, 1);
  await api.run(60);
  assert.deepEqual([events.includes(rows[2]!), api.requests.length], [true, 1]);
});

test('a feed sends no change of an undeclared field, and is stale while a row does not fit', () => {
  const subscription = new RecordingSubscription();
  const outlet = subscription.outlet({ contractBody: ID, retention: { keep: 'lastPerKey' } });
  const send = (key: string, body: string) => {
    outlet.event(key, body);
    return subscription.events.splice(0).map((event) => event.split(': ')[0]);
  };
  assert.deepEqual([send('a', '{"id":1,"at":1}'), send('a', '{"id":1,"at":2}')], [['a={"id":1}'], ['live']]);
  outlet.load.gap();
  assert.deepEqual(send('a', '{"id":1,"at":3}'), ['gap', 'a={"id":1}']);
  assert.deepEqual([send('a', '[]'), send('b', '{"id":2}')], [['stale'], ['b={"id":2}', 'stale']]);
  assert.deepEqual([send('a', '{"id":1}'), outlet.isStale], [['a={"id":1}'], false]);
});

for (const [name, source] of Object.entries(FEEDS)) {
  test(`the events of ${name} have only declared fields`, async (t) => {
    const { contracts, write } = contractFile(t);
    write({ news: { code: CODE, kind: 'events', body: ID } });
    const feed = await FeedSystem.start({ code: undefined, name: 'news', source }, {}, { contracts });
    const texts: string[] = [];
    feed.client(EDGE).subscribe(CODE, {}, (message) => void texts.push(message.text()));
    await feed.advance(5000);
    for (const token of ['one', 'two']) await feed.send(JSON.stringify({ id: 1, token }));
    assert.deepEqual(texts, ['{"id":1}', '{"id":1}']);
  });
}

test('a plain line that does not fit is a gap, and its command keeps running', async (t) => {
  const { contracts, write } = contractFile(t);
  write({ news: { code: CODE, kind: 'events', body: ID } });
  const feed = await FeedSystem.start({ code: undefined, name: 'news', source: FEEDS['a command'] }, {}, { contracts });
  const seen: string[] = [];
  const subscription = feed.client().subscribe(CODE, {}, (message) => {
    seen.push(`${message.text()} ${Object.keys(message.attrs)}`);
  });
  subscription.on('gap', () => void seen.push('gap'));
  await feed.advance(5000);
  for (const line of ['{"id":1,"token":"secret"}', 'Warning', '', '{"id":2}']) await feed.send(line);
  await feed.advance(30_000);
  assert.deepEqual([seen, feed.starts, subscription.state], [['{"id":1} id', 'gap', '{"id":2} id'], 1, 'live']);
});

test('a call runs its command once, whatever the command prints', async (t) => {
  const { contracts, write } = contractFile(t);
  const call = { kind: 'call', deadline: '20s', body: ID };
  write({ good: { code: 1, ...call }, bad: { code: 2, ...call } });
  const runs = join(temporaryFolder(t), 'runs');
  const printing = (name: string, text: string) => {
    const script = 'fs.appendFileSync(process.argv[1], "x"); console.log(atob(process.argv[2]))';
    return { name, source: { command: [process.execPath, '-e', script, runs, btoa(text)] } };
  };
  const services = [printing('good', 'starting\n{"id":1}'), printing('bad', '{"id":1}\nfailed')];
  const { client } = await startSources(t, {}, services, { contracts });
  assert.equal((await client.request(1)).text(), '{"id":1}');
  await assert.rejects(client.request(2), { code: 'REFUSED', retryable: false });
  assert.equal(readFileSync(runs, 'utf8'), 'xx');
});

for (const [name, contractBody, error, reason] of [
  ['lacks a required field', NAMED, { id: 1, error: 'down' }, /^stale: .* body lacks "name"/],
  ['has only undeclared fields', { ...NAMED, required: [] }, { error: 'down' }, /^stale: .* only undeclared/],
] as const) {
  test(`a value that ${name} does not replace the last one, and is logged`, async () => {
    const api = new SimulatedApi({ budget: '100/1s' }, { every: '1s', contractBody });
    api.answer = () => ({ body: JSON.stringify(ADA) });
    const { events } = api.subscribe(1);
    await api.run(0.5);
    api.answer = () => ({ body: JSON.stringify(error) });
    await api.run(5);
    assert.equal(events[0], '{"id":1,"name":"Ada"}');
    assert.match(events.slice(1).join(), reason);
    assert.match(JSON.stringify(api.warnings), /body\.login is removed.*does not fit the contract/);
  });
}

test('a row needs none of its optional fields, and plain text becomes a JSON string', () => {
  const subscription = new RecordingSubscription();
  subscription.outlet({ contractBody: { ...NAMED, required: [] } }).event('a', '{"login":"a"}');
  subscription.outlet({ contractBody: { type: 'string' } }).event('', `${TEXT}up 3 days`);
  assert.deepEqual(subscription.events, ['a={}', '"up 3 days"']);
});

for (const name of ['an event stream', 'a command'] as const) {
  test(`the text of ${name} is a string if the contract declares one, even if it looks like JSON`, async (t) => {
    const { contracts, write } = contractFile(t);
    write({ log: { code: CODE, kind: 'events', body: { type: 'string' } } });
    const feed = await FeedSystem.start({ code: undefined, name: 'log', source: FEEDS[name] }, {}, { contracts });
    const seen: unknown[] = [];
    feed.client(EDGE).subscribe(CODE, {}, (message) => void seen.push(message.isJson && message.json()));
    await feed.advance(5000);
    const lines = ['started', '{"key":"a"}', '404', '1.10', '[1]', 'null', '"quoted"'];
    for (const line of lines) await feed.send(line);
    assert.deepEqual(seen, lines);
  });
}

test('the output of a polled command is a string, unless a selection declares it to be JSON', async (t) => {
  const { contracts, write } = contractFile(t);
  const value = { kind: 'value', body: { type: 'string' } };
  write({ text: { code: 1, ...value }, json: { code: 2, ...value } });
  const printing = (text: string) => ({ command: [process.execPath, '-p', `atob("${btoa(text)}")`], every: '1h' });
  const services = [
    { name: 'text', source: printing('1.10') },
    { name: 'json', source: { ...printing('"1.10"'), body: '' } },
  ];
  const { client } = await startSources(t, {}, services, { contracts });
  const values: unknown[] = [];
  for (const code of [1, 2]) client.subscribe(code, {}, (message) => void values.push(message.json()));
  await until(() => values.length === 2, 'the values', PATIENCE);
  assert.deepEqual(values, ['1.10', '1.10']);
});

test('a source cannot send null for a row, or a number for a string', () => {
  const isStale = (contractBody: object, body: string) => {
    const outlet = new RecordingSubscription().outlet({ contractBody, retention: { keep: 'lastPerKey' } });
    outlet.event('a', body);
    return outlet.isStale;
  };
  assert.ok(isStale(ID, 'null') && isStale({ type: 'array', items: ID }, '[null]'));
  assert.ok(isStale({ type: 'string' }, '1.10'));
  assert.ok(!isStale({ anyOf: [ID, { type: 'null' }] }, 'null') && !isStale(ID, '{"id":null}'));
});

for (const [name, more] of Object.entries({ with: { contractBody: ID }, without: {} })) {
  test(`a row that an error replaces with null stays, ${name} a contract`, async () => {
    const api = new SimulatedApi(
      { budget: '100/1s' },
      { every: '1s', each: '/edges/*', key: '/at', body: '/node', ...more },
    );
    api.answer = () => ({ body: '{"edges":[{"at":"a","node":{"id":1}}]}' });
    const { events } = api.subscribe(1);
    await api.run(0.5);
    api.answer = () => ({ body: '{"edges":[{"at":"a","node":null}],"errors":[{"message":"timeout"}]}' });
    await api.run(5);
    assert.match(events.join(), /^a=\{"id":1\},loaded,stale: .*reports an error/);
  });
}

test('a runner with another body sends no POST, and one that it has sent is not retryable', async (t) => {
  const { contracts, write } = contractFile(t);
  const declare = (body: object) => write({ pay: { code: CODE, kind: 'call', deadline: '20s', body } });
  declare(ID);
  const service = { code: undefined, name: 'pay', source: { ...FEEDS['an event stream'], post: {}, once: true } };
  const feed = await FeedSystem.start(service, {}, { contracts });
  const call = () =>
    feed
      .client()
      .request(CODE)
      .catch((error) => error);
  const sent = call();
  await feed.advance(1000);
  declare(NAMED);
  const sources = { api: { http: 'http://127.0.0.1:1', budget: '100/1s' } };
  await feed.system.reload(CENTRE, [{ ...service, providers: 'dynamic' }], { contracts, sources });
  await feed.send(JSON.stringify(ADA));
  const unsent = call();
  await feed.advance(60_000);
  assert.deepEqual([(await sent).retryable, (await unsent).retryable, feed.starts], [false, true, 1]);
});

test('a stream is stale while a separate runner has another body', async (t) => {
  const { contracts, write } = contractFile(t);
  write({ user: { code: CODE, kind: 'value', body: ID } });
  const service = { code: undefined, name: 'user', source: FEEDS['a command with a selection'] };
  const feed = await FeedSystem.start(service, {}, { contracts });
  feed.initial = [JSON.stringify(ADA)];
  const texts: string[] = [];
  const subscription = feed.client().subscribe(CODE, {}, (message) => void texts.push(message.text()));
  await feed.advance(5000);
  write({ user: { code: CODE, kind: 'value', body: NAMED } });
  await feed.system.reload(CENTRE, [{ ...service, providers: 'dynamic' }], { contracts });
  await feed.advance(5000);
  assert.deepEqual([subscription.state, texts], ['stale', ['{"id":1}']]);
  await feed.restartRunner();
  assert.deepEqual([subscription.state, texts.at(-1)], ['live', '{"id":1,"name":"Ada"}']);
});

test('a reload gives the rows of a source and the answers of "once" the fields of the new body', async (t) => {
  const { contracts, write } = contractFile(t);
  const declare = (body: object) =>
    write({ users: { code: 1, kind: 'table', body }, first: { code: 2, kind: 'call', deadline: '20s', body } });
  declare(ID);
  const { url } = await startApi(t, (_, response) => response.end(JSON.stringify([ADA])));
  const sources = { api: { http: url, budget: '100/1s' } };
  const services = [
    { name: 'users', source: { name: 'api', path: '/', every: '1h', ...LIST } },
    { name: 'first', source: { name: 'api', path: '/', once: true, body: '/0' } },
  ];
  const { client, reload } = await startSources(t, sources, services, { contracts });
  const users = client.table(1);
  for (const [body, expected] of [
    [ID, '{"id":1}'],
    [NAMED, '{"id":1,"name":"Ada"}'],
    [ID, '{"id":1}'],
  ] as const) {
    declare(body);
    await reload(sources, services);
    await until(() => users.status === 'live' && JSON.stringify(users.get('ada')) === expected, expected);
    assert.equal((await client.request(2)).text(), expected);
  }
});

test('the plain lines of a command show no undeclared field in their attributes or in a trial', async (t) => {
  const { contracts, write } = contractFile(t);
  write({ user: { code: 1, kind: 'value', body: ID } });
  const servicesOf = (line: unknown) => [
    {
      name: 'user',
      source: { command: [process.execPath, '-p', 'process.env.LINE'], env: { LINE: JSON.stringify(line) } },
    },
  ];
  const file = join(temporaryFolder(t), 'sources.json');
  for (const [line, exit, printed] of [
    [ADA, 0, /\{"id":1\}/],
    [[ADA], 1, /does not fit the contract/],
  ] as const) {
    writeFileSync(file, JSON.stringify({ listen: ['tcp://127.0.0.1:0'], contracts, services: servicesOf(line) }));
    const trial = trunkline(t, ['sources', '--config', file, '--try', '1']);
    assert.equal(await trial.exited, exit, trial.out + trial.err);
    assert.match(trial.out + trial.err, printed);
    assert.doesNotMatch(trial.out, /secret/);
  }
  const { client } = await startSources(t, {}, servicesOf(ADA), { contracts });
  const received: unknown[] = [];
  client.subscribe(1, {}, (message) => void received.push([message.text(), Object.keys(message.attrs)]));
  await until(() => received.length > 0, 'the line', PATIENCE);
  assert.deepEqual(received, [['{"id":1}', ['id']]]);
});
