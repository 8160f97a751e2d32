// Release 1.4.0 knows no permanent failures.
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { promisify } from 'node:util';
import { silentLog as log } from '@trunkline/proto';
import { PermanentError } from '@trunkline/subscriber';
import { temporaryFolder } from '../support/cli-daemon.js';
import { NatsServer } from '../support/nats-server.js';
import { pythonTool, requires } from '../support/requirements.js';
import { until } from '../support/wait.js';
import { buildRelease, current, type Version } from './versions.js';

const history = requires('git', 'git-history');
const released = history.skip ? current : await buildRelease('1.4.0');
const WARNING = /^queue 1 treats permanent failures as ordinary ones/;

function start(t: TestContext, { Daemon }: Version, cluster?: object) {
  const services = [
    { code: 1, kind: 'queue' as const, maxDeliveries: 3, deadLetter: 2 },
    { code: 2, kind: 'queue' as const },
  ];
  const configuration = { services, dataDirectory: 'data', drain: '50ms', ...(cluster && { cluster }) };
  return Daemon.start({
    configuration: configuration as never,
    directory: temporaryFolder(t),
    log: { ...log, level: 'warn' },
  });
}

/** Fails two jobs permanently. Returns the attempts of their dead letters, and the number of warnings. */
async function failInTypeScript(address: string) {
  const warnings: string[] = [];
  await using client = await current.subscribe(address, {
    log: { ...log, warn: (_, text) => void warnings.push(text) },
  });
  await using publisher = await current.publish(address, { log });
  await publisher.publishMany(1, [{ body: 'throw' }, { body: 'nack' }]);
  client.consume(1, { group: 'g' }, (message) => {
    if (message.text() === 'throw') throw new PermanentError('gone');
    return message.nack({ permanent: true, reason: 'gone' });
  });
  await until(async () => (await client.queues.peek(2)).length === 2, 'both jobs are dead letters');
  const dead = (await client.queues.peek(2)).map(({ attrs }) => `${attrs!.deadReason} ${attrs!.deadCount}`);
  return [dead, warnings.filter((text) => WARNING.test(text)).length];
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
  const env = { ...process.env, PYTHONPATH: join(current.root, 'python-sdk/src') };
  const { stdout, stderr } = await promisify(execFile)(pythonTool('python'), ['-c', WORKER, address], { env });
  return [JSON.parse(stdout), stderr.split('\n').filter((line) => WARNING.test(line)).length];
}

const RETRIED = [['gone 3', 'gone 3'], 1];
const AT_ONCE = [['gone 1', 'gone 1'], 0];

for (const [sdk, fail, needs] of [
  ['TypeScript', failInTypeScript, []],
  ['Python', failInPython, ['python-tools']],
] as const) {
  test(
    `${sdk}: a dispatcher of 1.4.0 retries a permanent failure, with one warning`,
    requires('git', 'git-history', ...needs),
    async (t) => {
      await using daemon = await start(t, released);
      assert.deepEqual(await fail(daemon.address), RETRIED);
    },
  );

  for (const [title, home, node, expected] of [
    ['a home of 1.4.0 retries a permanent failure, with one warning', released, current, RETRIED],
    ['a node of 1.4.0 forwards a permanent failure as an ordinary one, with one warning', current, released, RETRIED],
    ['a node forwards a permanent failure to the home', current, current, AT_ONCE],
  ] as const) {
    test(`${sdk}: ${title}`, requires('git', 'git-history', 'nats-server', ...needs), async (t) => {
      await using nats = await NatsServer.start();
      const cluster = { name: 'test', nats: [nats.url], home: 'a' };
      await using _home = await start(t, home, { ...cluster, node: 'a' });
      await using other = await start(t, node, { ...cluster, node: 'b' });
      assert.deepEqual(await fail(other.address), expected);
    });
  }
}
