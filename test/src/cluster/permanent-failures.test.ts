import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { promisify } from 'node:util';
import { Daemon } from '@trunkline/dispatcher';
import { silentLog as log } from '@trunkline/proto/internal';
import { connect as connectPublisher } from '@trunkline/publisher';
import { connect, PermanentError } from '@trunkline/subscriber';
import { temporaryFolder } from '../support/cli-daemon.js';
import { repository } from '../support/command.js';
import { NatsServer } from '../support/nats-server.js';
import { QUICK_RETRY } from '../support/quick-retry.js';
import { pythonTool, requires } from '../support/requirements.js';
import { until } from '../support/wait.js';

const named = [
  { code: 1, kind: 'queue', maxDeliveries: 3, retry: QUICK_RETRY, deadLetter: 2 },
  { code: 2, kind: 'queue' },
];

function start(t: TestContext, cluster: object, services: object[] = named) {
  const configuration = { services, dataDirectory: 'data', drain: '50ms', cluster };
  return Daemon.start({
    configuration: configuration as never,
    directory: temporaryFolder(t),
    log: { ...log, level: 'warn' },
  });
}

/** Fails two jobs permanently. Returns the attempts of their dead letters. */
async function failInTypeScript(address: string) {
  await using client = await connect(address, { log });
  await using publisher = await connectPublisher(address, { log });
  await publisher.publishMany(1, [{ body: 'throw' }, { body: 'nack' }]);
  client.consume(1, { group: 'g' }, (message) => {
    if (message.text() === 'throw') throw new PermanentError('gone');
    return message.nack({ permanent: true, reason: 'gone' });
  });
  await until(async () => (await client.queues.peek(2)).length === 2, 'both jobs are dead letters');
  return (await client.queues.peek(2)).map(({ attrs }) => `${attrs!.deadReason} ${attrs!.deadCount}`);
}

const WORKER = `
import json, sys, threading, trunkline
with trunkline.sync.connect(sys.argv[1]) as client:
    client.publish_many(1, ["raise", "nack"])
    def work(message):
        if message.text() == "raise":
            raise trunkline.PermanentError("gone")
        message.nack(permanent=True, reason="gone")
    with client.consumer(2, group="dead") as dead:
        consumer = client.consumer(1, group="g")
        worker = threading.Thread(target=consumer.run, args=[work])
        worker.start()
        letters = [dead.receive(60).attrs for _ in range(2)]
        consumer.stop()
        worker.join()
print(json.dumps([f"{each['deadReason']} {each['deadCount']}" for each in letters]))
`;

async function failInPython(address: string) {
  const env = { ...process.env, PYTHONPATH: join(repository, 'python-sdk/src') };
  const { stdout } = await promisify(execFile)(pythonTool('python'), ['-c', WORKER, address], { env });
  return JSON.parse(stdout);
}

for (const [sdk, fail, needs] of [
  ['TypeScript', failInTypeScript, []],
  ['Python', failInPython, ['python-tools']],
] as const) {
  test(`${sdk}: a node forwards a permanent failure to the home`, requires('nats-server', ...needs), async (t) => {
    await using nats = await NatsServer.start();
    const cluster = { name: 'test', nats: [nats.url], home: 'a' };
    await using _home = await start(t, { ...cluster, node: 'a' });
    await using other = await start(t, { ...cluster, node: 'b' });
    assert.deepEqual(await fail(other.address), ['gone 1', 'gone 1']);
  });
}

test('another node finds the kept jobs of a queue that has a home of its own', requires('nats-server'), async (t) => {
  await using nats = await NatsServer.start();
  const cluster = { name: 'test', nats: [nats.url], home: 'b' };
  const services = [{ code: 1, kind: 'queue', home: 'a' }];
  await using _home = await start(t, { ...cluster, node: 'a' }, services);
  await using other = await start(t, { ...cluster, node: 'b' }, services);
  await using client = await connect(other.address, { log });
  await using publisher = await connectPublisher(other.address, { log });
  await publisher.publish(1, 'job');
  const consumer = client.consume(1, { group: 'g' }, (message) => message.nack({ permanent: true }));
  await until(async () => (await client.queues.list())[1]?.messages === 1, 'the job is kept');
  await consumer.stop();
  assert.equal((await client.queues.peek(10_000_000_001))[0]!.text, 'job');
  assert.equal((await client.queues.redrive(1)).redriven, 1);
});
