import assert from 'node:assert/strict';
import type { TestContext } from 'node:test';
import { connect } from '@trunkline/publisher';
import { connect as connectClient } from '@trunkline/subscriber';
import { startDaemon } from '../support/cli-daemon.js';
import { QUICK_RETRY } from '../support/quick-retry.js';
import { pythonTool } from '../support/requirements.js';
import { until } from '../support/wait.js';
import { FROM_SOURCE, start } from './programs.js';

const QUEUE = 4001;
const JOBS_PER_KILL = 200;

const WORKER = `
import signal, sys, time, trunkline

def handle(message):
    job = message.json()
    print("start", job["name"])
    time.sleep(job["seconds"])
    print("done", job["name"])

with trunkline.sync.connect(sys.argv[1]) as client:
    consumer = client.consumer(${QUEUE}, group="workers", ack_timeout=300)
    signal.signal(signal.SIGTERM, lambda *_: consumer.stop())
    consumer.run(handle)
`;

/**
 * Kills the dispatcher while a blocking Python worker has a backlog, and once more while its handler blocks for
 * `blockSeconds`. Asserts that the worker completes and acknowledges every job.
 */
export async function consumeThroughKills(t: TestContext, kills: number, blockSeconds: number): Promise<void> {
  const daemon = await startDaemon(t, {
    dataDirectory: 'data',
    services: [{ code: QUEUE, kind: 'queue', retry: QUICK_RETRY }],
    // A worker that sent no heartbeats during a long job would lose its session.
    session: { patience: '10s' },
  });
  const worker = start(t, [pythonTool('python'), '-c', WORKER, daemon.address], { env: FROM_SOURCE });
  const publisher = await connect(daemon.address, { onWaiting() {} });
  t.after(() => publisher.close());
  const count = (line: string) => worker.lines.filter((each) => each === line).length;
  const publish = (name: string, seconds: number) => publisher.publish(QUEUE, { name, seconds });
  const restart = async () => {
    await daemon.kill();
    await daemon.start();
  };

  const names: string[] = [];
  for (let round = 0; round < kills; round++) {
    const jobs = Array.from({ length: JOBS_PER_KILL }, (_, index) => `${round}.${index}`);
    names.push(...jobs);
    await Promise.all(jobs.map((name) => publish(name, 0.001)));
    await worker.until(() => count(`done ${round}.20`) > 0, `the worker has reached round ${round}`);
    await restart();
  }
  await publish('slow', blockSeconds);
  await worker.until(() => count('start slow') > 0, 'the slow job has started');
  await restart();
  await publish('last', 0);
  await until(() => count('done last') > 0 || worker.ended !== undefined, 'the last job is done', 240_000);
  assert.equal(await worker.kill('SIGTERM'), 0, worker.err);

  const done = worker.lines.filter((line) => line.startsWith('done ')).map((line) => line.slice('done '.length));
  assert.deepEqual([...new Set(done)], [...names, 'slow', 'last']);
  assert.ok(count('done slow') <= 2, 'only the kill repeats the slow job');

  // The group has no unacknowledged job left, so a new member starts with the next one.
  await publish('next', 0);
  const client = await connectClient(daemon.address);
  t.after(() => client.close());
  for await (const message of client.consume(QUEUE, { group: 'workers' })) {
    assert.deepEqual(message.json(), { name: 'next', seconds: 0 });
    break;
  }
  const jobs = names.length + 2;
  t.diagnostic(
    `${kills + 1} kills, ${jobs} jobs, 0 lost, ${done.length - jobs} repeated, ` +
      `the job of ${blockSeconds} s ran ${count('done slow')} times`,
  );
}
