import assert from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import { type ClientRun, startAmqp, startClient } from '../support/amqp-daemon.js';
import { findPython, requires } from '../support/requirements.js';
import { until } from '../support/wait.js';

async function succeed(run: ClientRun): Promise<string> {
  assert.equal(await run.done, 0, run.output);
  return run.output;
}

const tool = (context: TestContext, name: string, args: readonly string[], input?: string): Promise<string> =>
  succeed(startClient(context, name, args, input === undefined ? {} : { input }));

test("pika runs RabbitMQ's tutorials", requires('pika'), async (context) => {
  const { url } = await startAmqp(context);
  const output = await tool(context, findPython('pika')!, ['tutorials.py', url]);
  assert.deepEqual(output.trim().split('\n'), [
    'hello_world',
    'work_queues',
    'publish_subscribe',
    'routing',
    'topics',
    'remote_call',
    'confirms',
  ]);
});

test('kombu works with a simple queue and a topic exchange', requires('celery'), async (context) => {
  const { url } = await startAmqp(context);
  assert.match(await tool(context, findPython('kombu', 'celery')!, ['kombu_queue.py', url]), /kombu/);
});

test(
  'a Celery worker runs tasks from a quorum queue, with retries, a countdown and remote control',
  requires('celery'),
  async (context) => {
    const { url } = await startAmqp(context);
    const env = { AMQP_URL: url, QUEUE_TYPE: 'quorum' };
    const options = ['--pool', 'solo', '--loglevel', 'info'];
    const worker = startClient(
      context,
      findPython('kombu', 'celery')!,
      ['-m', 'celery', '-A', 'tasks', 'worker', ...options],
      { env },
    );
    await until(() => worker.output.includes('ready.'), 'the worker is ready', 60_000);
    assert.match(await succeed(startClient(context, findPython('kombu', 'celery')!, ['tasks.py'], { env })), /celery/);
    worker.child.kill('SIGTERM');
    assert.equal(await worker.done, 0, worker.output);
  },
);

test('a Celery worker alternates between two queues that have backlogs', requires('celery'), async (context) => {
  const { url } = await startAmqp(context);
  const env = { AMQP_URL: url };
  const python = findPython('kombu', 'celery')!;
  const fill = 'import tasks\nfor n in (1, 2) * 30: tasks.add.apply_async((n, 0), queue=f"q{n}", ignore_result=True)';
  await succeed(startClient(context, python, ['-c', fill], { env }));
  const options = ['--pool', 'solo', '--loglevel', 'info', '--queues', 'q1,q2', '--without-mingle'];
  const worker = startClient(context, python, ['-m', 'celery', '-A', 'tasks', 'worker', ...options], { env });
  const results = () => [...worker.output.matchAll(/succeeded in \S+: (\d)/g)].map(([, queue]) => queue);
  await until(() => results().length >= 30, 'half of the tasks have run', 60_000);
  const first = results().slice(0, 30);
  for (const queue of ['1', '2']) assert.ok(first.filter((each) => each === queue).length >= 10, first.join(''));
});

test('Bunny works with a durable queue, a topic exchange and confirms', requires('bunny'), async (context) => {
  const { url } = await startAmqp(context);
  assert.match(await tool(context, 'ruby', ['bunny.rb', url]), /bunny/);
});

test(
  'the rabbitmq-c tools declare, publish, get, consume and delete',
  requires('amqp-tools', 'coreutils'),
  async (context) => {
    const { url } = await startAmqp(context);
    const at = ['-u', url];
    assert.match(await tool(context, 'amqp-declare-queue', [...at, '-q', 'tools', '-d']), /tools/);
    await tool(context, 'amqp-publish', [...at, '-r', 'tools', '-p', '-b', 'one']);
    await tool(context, 'amqp-publish', [...at, '-r', 'tools', '-l'], 'two\nthree\n');
    assert.equal(await tool(context, 'amqp-get', [...at, '-q', 'tools']), 'one');
    assert.equal(await tool(context, 'amqp-consume', [...at, '-q', 'tools', '-c', '2', 'cat']), 'two\nthree\n');
    assert.match(await tool(context, 'amqp-delete-queue', [...at, '-q', 'tools']), /0/);
  },
);
