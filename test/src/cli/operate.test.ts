import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { connect as connectProvider } from '@trunkline/publisher';
import { connect } from '@trunkline/subscriber';
import { logOf, startDaemon, temporaryFolder } from '../support/cli-daemon.js';
import { trunkline } from '../support/command.js';
import { trunklineInProcess } from '../support/in-process-command.js';
import { InProcessDaemon } from '../support/in-process-daemon.js';

const services = [
  { code: 1001, name: 'prices' },
  { code: 4001, name: 'jobs', kind: 'queue', storage: 'memory' },
];

test('services lists queues with the same fields as live services, and the startup log counts them', async (context) => {
  const daemon = await startDaemon(context, { services });
  const started = logOf(daemon.process).find(({ msg }) => msg === 'dispatcher started');
  assert.deepEqual([started?.services, started?.queues], [2, 1]);
  const list = trunkline(context, ['services', '--json', '--dispatcher', daemon.address]);
  assert.equal(await list.exited, 0, list.err);
  const [live, queue] = JSON.parse(list.out) as Record<string, unknown>[];
  assert.deepEqual([live!.kind, live!.from], ['live', 1001]);
  assert.deepEqual([queue!.kind, queue!.from, queue!.to, queue!.name], ['queue', 4001, 4001, 'jobs']);
  assert.deepEqual(Object.keys(queue!), Object.keys(live!));
});

test('errors name the missing object, and status describes each field', async (context) => {
  const daemon = await InProcessDaemon.start(context, services);
  const run = async (...args: string[]) => {
    const command = trunklineInProcess(context, [...args, '--dispatcher', daemon.address]);
    return { exit: await command.exited, text: command.out + command.err };
  };
  const cases: [string[], number, RegExp][] = [
    [['redeliver', '4001', '--group', 'workers'], 3, /: queue 4001 has no groups\n$/],
    [['remove', '4001', '5'], 1, /^trunkline: queue 4001 has no message 5\n$/],
    [['delete', '77'], 1, /^trunkline: no queue 77 was declared at run time\n$/],
    [
      ['declare', '1001'],
      3,
      /: code 1001 is used by the live service "prices": choose a different code for the queue "1001"\n$/,
    ],
    [['status'], 0, /^Queues +1 queue\nMemory +[\d.]+ \w*B used/m],
    [['status', '--all'], 0, /^streams +0 +active streams \(distinct requests\)$/m],
  ];
  for (const [args, exit, expected] of cases) {
    const result = await run(...args);
    assert.match(result.text, expected, args.join(' '));
    assert.equal(result.exit, exit, args.join(' '));
  }
});

test('an error for an invalid admin input quotes the value that was received', async (context) => {
  const daemon = await InProcessDaemon.start(context, services);
  const client = await connect(daemon.address);
  context.after(() => client.close());
  const ask = (params: object) => client.request(0, { params });
  await assert.rejects(ask({ do: 'peek', code: '4001' }), /code must be an integer from 1 to 14294967295, not "4001"/);
  await assert.rejects(ask({ do: 'peek' }), /code must be an integer .*, but is missing/);
  await assert.rejects(ask({ show: 'topics' }), /"show": VIEW}, one of status, .*"do": ACTION}, one of kick, /);
});

test('a dispatcher that cannot start suggests a remedy', async (context) => {
  const folder = temporaryFolder(context);
  const file = join(folder, 'trunkline.json');
  const start = async (configuration: object) => {
    writeFileSync(file, JSON.stringify({ listen: ['tcp://127.0.0.1:0'], services: [], ...configuration }));
    const command = trunkline(context, ['dispatcher', '--config', file]);
    assert.equal(await command.exited, 1, command.err);
    return command.err
      .split('\n')
      .filter((line) => !line.startsWith('{'))
      .join('\n');
  };
  const { address } = await startDaemon(context, { services });
  assert.match(
    await start({ listen: [address] }),
    /ADDRESS_IN_USE: .*\n {2}stop the process that uses the address.*, or change "listen" in /,
  );
  const amqp = { address: new URL(address).host };
  assert.match(await start({ amqp }), /ADDRESS_IN_USE: amqp:.*\n.*, or change "amqp" in /);
  writeFileSync(join(folder, 'data'), '');
  const stored = { dataDirectory: 'data', services: [{ code: 1, kind: 'queue' }] };
  assert.match(
    await start(stored),
    /STORE_FAILED: .*\n {2}give this user write permission, or change "dataDirectory" in /,
  );
});

test('list commands sort and filter on the dispatcher, and stream, session and sharing show details', async (context) => {
  const daemon = await InProcessDaemon.start(context, services);
  const client = await connect(daemon.address, { name: 'watcher' });
  const provider = await connectProvider(daemon.address);
  context.after(() => Promise.all([client.close(), provider.close()]));
  provider.provide(1001, () => () => {});
  const symbols = ['A', 'A', 'A', 'B'];
  await Promise.all(symbols.map((symbol, userId) => client.subscribe(1001, { params: { symbol, userId } }).accepted()));
  await client.subscribe(1001, { params: { symbol: 'A', userId: 1 }, filter: 'key == "x"' }).accepted();
  const run = async (...args: string[]) => {
    const command = trunklineInProcess(context, [...args, '--dispatcher', daemon.address]);
    assert.equal(await command.exited, 0, command.err);
    return command.out;
  };
  const top = await run('streams', '--json', '--sort', '-lanes', '--limit', '1', '--where', 'code == 1001');
  assert.deepEqual(
    (JSON.parse(top) as { params: string }[]).map(({ params }) => params),
    ['{"symbol":"A","userId":1}'],
  );
  assert.match(await run('stream', '1001', '--params', '{"userId":1,"symbol":"A"}'), /watcher +key == "x" +broadcast/);
  const [mine] = JSON.parse(await run('sessions', '--json', '--where', 'name == "watcher"')) as { id: number }[];
  assert.deepEqual(
    JSON.parse(await run('sessions', '--json', '--find', 'WATCHER')).map(({ id }: { id: number }) => id),
    [mine!.id],
  );
  assert.match(await run('session', String(mine!.id)), /1001 +\{"symbol":"B","userId":3\} +live/);
  assert.match(await run('sharing', '1001'), /^Omitting "userId" would reduce the upstream subscriptions by 2, to 2/m);
  const columns = await run('streams', '--columns', 'params,since', '--sort', '-subscribers', '--limit', '1');
  assert.match(columns, /^params +since +subscribers\n\{"symbol":"A","userId":1\} +\d\d:\d\d:\d\d +2\n$/);
  const live = trunkline(context, ['services', '--every', '250ms', '--dispatcher', daemon.address]);
  await live.until(() => (live.out.match(/^ *1001 /gm) ?? []).length >= 3, 'three updates are printed');
  assert.equal(await live.kill('SIGINT'), 0);
});
