// A queue without the option `deadLetter` keeps its failed jobs in an automatic dead letter queue.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { Overview } from '@trunkline/dispatcher/internal';
import { PermanentError, type QueueHandler } from '@trunkline/subscriber/core';
import { configure } from '../support/memory-dispatcher.js';
import { DEAD, QUEUE, settled } from '../support/memory-queue-system.js';
import { MemorySystem } from '../support/memory-system.js';

const KEPT = 10_000_004_001;
const DISK = { dataDirectory: '/data' };
const jobs = (options: object = {}) => ({ code: QUEUE, name: 'jobs', kind: 'queue', ...options });
const gone = () => Promise.reject(new PermanentError('gone'));

async function start(options: object = {}, ...services: object[]) {
  const system = await MemorySystem.start([jobs(options), ...services], DISK);
  const [provider, client] = [system.provider(), system.client()];
  const done = <T>(promise: Promise<T>) => settled(system, promise);
  const runs: string[] = [];
  return {
    system,
    provider,
    client,
    done,
    runs,
    async publish(bodies: string[], more: object = {}, code = QUEUE) {
      for (const body of bodies) await done(provider.publish(code, body, more));
      await system.advance(500);
    },
    async work(handler: QueueHandler, group = 'g', code = QUEUE) {
      const consumer = client.consume(code, { group }, (message) => {
        runs.push(message.text());
        return handler(message);
      });
      consumer.on('error', () => {});
      await done(consumer.accepted());
      return consumer;
    },
    kept: async (code = KEPT) =>
      (await done(client.queues.peek(code, { limit: 100 }))).map(
        ({ text, attrs }) => `${text} in ${attrs!.deadGroup}: ${attrs!.deadReason} (${attrs!.deadCount})`,
      ),
    listed: async () =>
      (await done(client.queues.list())).map(
        ({ name, messages, orphaned }) => `${name}: ${messages}${orphaned ? ', orphaned' : ''}`,
      ),
    async problems() {
      const { items } = (await done(client.request(0, { params: { show: 'overview' } }))).json() as Overview;
      return items.map(({ text, advice }) => `${text}. ${advice}`).join('\n');
    },
    async redrive(code: number, options: object = {}) {
      const result = client.queues.redrive(code, options);
      result.catch(() => {});
      for (let round = 0; round < 10; round++) await system.advance(20);
      return result;
    },
    async reload(...next: object[]) {
      system.server.reload(configure(next, DISK));
      await system.advance(100);
    },
  };
}

for (const storage of ['disk', 'memory']) {
  test(`a permanent failure and a last attempt are kept, listed and redriven, with ${storage} storage`, async () => {
    const { system, client, done, publish, work, kept, listed, problems, redrive, runs } = await start({
      storage,
      maxDeliveries: 2,
      retry: 'immediate',
    });
    let isFixed = false;
    await work((message) => {
      if (isFixed || message.text() === 'good') return undefined;
      return message.text() === 'permanent' ? gone() : message.nack({ reason: 'a bug' });
    });
    await publish(['good']);
    assert.deepEqual(await listed(), ['jobs: 0']);
    await publish(['permanent', 'repeated']);
    assert.deepEqual(await kept(), ['permanent in g: gone (1)', 'repeated in g: a bug (2)']);
    const rows = await done(client.queues.list());
    assert.deepEqual(
      rows.map((row) => [row.code, row.name, row.declaredBy, row.storage, row.deadLetterQueue, row.origin]),
      [
        [QUEUE, 'jobs', 'configuration', storage, KEPT, 0],
        [KEPT, 'jobs (dead letters)', 'dispatcher', storage, 0, QUEUE],
      ],
    );
    assert.match(await problems(), /2 dead letters in jobs \(dead letters\).*trunkline redrive 10000004001/);
    isFixed = true;
    runs.length = 0;
    assert.equal((await redrive(QUEUE, { limit: 1 })).deadLetterQueue, KEPT);
    assert.equal((await redrive(KEPT)).redriven, 1);
    await system.advance(500);
    assert.deepEqual(
      [runs, await listed()],
      [
        ['permanent', 'repeated'],
        ['jobs: 0', 'jobs (dead letters): 0'],
      ],
    );
  });
}

test('"drop" deletes failed jobs', async () => {
  const { publish, work, listed } = await start({ deadLetter: 'drop', maxDeliveries: 1 });
  await work((message) => (message.text() === 'permanent' ? gone() : message.nack()));
  await publish(['permanent', 'last']);
  assert.deepEqual(await listed(), ['jobs: 0']);
});

test('expiry deletes a job, but neither a kept one nor one whose reason is "expired"', async () => {
  const { system, done, publish, work, kept, listed } = await start({ messageTtl: '5s', maxAge: '10s' });
  const consumer = await work(() => Promise.reject(new PermanentError('expired')));
  await publish(['failed'], { ttlMs: 2000 });
  await done(consumer.stop());
  await publish(['unread']);
  await system.advance(60_000);
  assert.deepEqual(await listed(), ['jobs: 0', 'jobs (dead letters): 1']);
  assert.deepEqual(await kept(), ['failed in g: expired (1)']);
});

test('each group keeps its own failure, and only that group gets the job again', async () => {
  const { system, publish, work, kept, redrive, runs } = await start();
  await Promise.all([work(gone, 'a'), work(gone, 'b'), work(() => {}, 'c')]);
  await publish(['job']);
  assert.deepEqual((await kept()).sort(), ['job in a: gone (1)', 'job in b: gone (1)']);
  await redrive(QUEUE, { group: 'a' });
  await system.advance(500);
  assert.deepEqual([runs.length, await kept()], [4, ['job in b: gone (1)', 'job in a: gone (1)']]);
});

test('at the limit, a failed job stays in its queue as a problem, and a redrive still works if both are full', async () => {
  const { system, provider, done, publish, work, listed, problems, redrive, runs } = await start({ maxMessages: 2 });
  let isFixed = false;
  await work(() => (isFixed ? undefined : gone()));
  await publish(['1', '2', '3', '4']);
  await system.advance(5000);
  assert.deepEqual(
    [runs, await listed()],
    [
      ['1', '2', '3', '4'],
      ['jobs: 2', 'jobs (dead letters): 2'],
    ],
  );
  assert.match(await problems(), /100% full, 2 of 2 messages. At its limit, failed messages stay in queue 4001/);
  assert.doesNotMatch(await problems(), /publish(es)? rejected/);
  await assert.rejects(done(provider.publish(QUEUE, '5')), { code: 'QUEUE_FULL' });
  isFixed = true;
  assert.equal((await redrive(QUEUE)).redriven, 2);
  await system.advance(2000);
  assert.equal((await redrive(QUEUE)).redriven, 2);
  await system.advance(500);
  assert.deepEqual(
    [runs.slice(4).sort(), await listed()],
    [
      ['1', '2', '3', '4'],
      ['jobs: 0', 'jobs (dead letters): 0'],
    ],
  );
});

test('a job that fills its queue is kept, although its attributes make it larger', async () => {
  const { publish, work, listed } = await start({ maxBytes: 1024, maxMessage: 1024 });
  await work(gone);
  await publish(['x'.repeat(950)]);
  assert.deepEqual(await listed(), ['jobs: 0', 'jobs (dead letters): 1']);
});

test('a job that fails in a named dead letter queue is kept too, and goes back one queue per redrive', async () => {
  const { done, publish, work, listed, redrive } = await start(
    { deadLetter: DEAD },
    { code: DEAD, name: 'dead', kind: 'queue' },
  );
  const consumers = [await work(gone), await work(gone, 'audit', DEAD)];
  await publish(['job']);
  for (const consumer of consumers) await done(consumer.stop());
  assert.deepEqual(await listed(), ['jobs: 0', 'dead: 0', 'dead (dead letters): 1']);
  await redrive(KEPT + 1);
  await redrive(DEAD);
  assert.deepEqual(await listed(), ['jobs: 1', 'dead: 0', 'dead (dead letters): 0']);
});

test('a redrive with a destination moves the kept jobs, and not the waiting ones', async () => {
  const { done, publish, work, listed, redrive } = await start({}, { code: DEAD, name: 'other', kind: 'queue' });
  const consumer = await work(gone);
  await publish(['failed']);
  await done(consumer.stop());
  await publish(['waiting', 'waiting']);
  await assert.rejects(redrive(DEAD, { to: 'jobs (dead letters)' }), { code: 'UNKNOWN_SERVICE' });
  await redrive(QUEUE, { to: 'other' });
  assert.deepEqual(await listed(), ['jobs: 2', 'other: 1', 'jobs (dead letters): 0']);
});

test('clients can neither use nor declare the automatic queue', async () => {
  const { provider, client, done, publish, work } = await start();
  await work(gone);
  await publish(['job']);
  assert.throws(() => client.consume(KEPT, { group: 'g' }, () => {}), /code/);
  await assert.rejects(async () => done(provider.publish(KEPT, 'job')), /code/);
  await assert.rejects(done(client.queues.declare(KEPT)), { code: 'PARAMS_INVALID' });
  await assert.rejects(done(client.queues.declare(7, { deadLetter: KEPT })), { code: 'PARAMS_INVALID' });
});

test('a queue that is declared at run time keeps failed jobs across a crash, until it is deleted', async () => {
  const { system, client, done, publish, work, kept, listed } = await start();
  await done(client.queues.declare(7, {}, 'own'));
  const consumer = await work(gone, 'g', 7);
  await publish(['job'], {}, 7);
  await done(consumer.stop());
  await system.server.restart();
  await system.advance(5000);
  assert.deepEqual(await kept(10_000_000_007), ['job in g: gone (1)']);
  await done(client.queues.delete(7));
  await system.server.restart();
  await system.advance(5000);
  assert.deepEqual(await listed(), ['jobs: 0']);
});

test('a deleted automatic queue returns with the next failure', async () => {
  const { client, done, publish, work, kept } = await start();
  await work(gone);
  await publish(['first']);
  assert.equal(await done(client.queues.delete(KEPT)), true);
  await publish(['second']);
  assert.deepEqual(await kept(), ['second in g: gone (1)']);
});

for (const storage of ['disk', 'memory']) {
  test(`kept jobs follow their ${storage} queue through reloads, and pass to no other queue`, async () => {
    const { done, publish, work, listed, problems, reload, redrive } = await start({ storage });
    const consumer = await work(gone);
    await publish(['job']);
    await done(consumer.stop());
    await reload(jobs({ storage, name: 'tasks' }));
    assert.deepEqual(await listed(), ['tasks: 0', 'tasks (dead letters): 1']);
    await reload();
    assert.deepEqual(await listed(), ['tasks: 0, orphaned', 'tasks (dead letters): 1, orphaned']);
    assert.match(await problems(), /tasks \(4001\) is not in the configuration, 1 stored message/);
    await assert.rejects(reload(jobs({ storage, name: 'payroll' })), /would receive the 1 stored message/);
    await assert.rejects(reload(jobs({ storage: storage === 'disk' ? 'memory' : 'disk', name: 'tasks' })), /storage/);
    await reload(jobs({ storage, name: 'tasks', deadLetter: 'drop' }));
    await redrive(QUEUE);
    assert.deepEqual(await listed(), ['tasks: 1', 'tasks (dead letters): 0']);
  });
}

test('a higher limit of the queue makes room for the failed jobs that wait', async () => {
  const { system, publish, work, listed, reload } = await start({ maxMessages: 1 });
  await work(gone);
  await publish(['1', '2']);
  await reload(jobs({ maxMessages: 2 }));
  await system.advance(2000);
  assert.deepEqual(await listed(), ['jobs: 0', 'jobs (dead letters): 2']);
});

for (const dead of [KEPT, DEAD]) {
  const startFailing = async (options: object = {}) => {
    const own = dead === DEAD ? { deadLetter: DEAD, ...options } : options;
    const setup = await start(own, { code: DEAD, kind: 'queue' });
    const publish = (id: string) => setup.done(setup.provider.publish(QUEUE, id, { id }));
    const consumer = await setup.work(gone);
    for (const id of 'abcd') await publish(id);
    await setup.system.advance(500);
    await setup.done(consumer.stop());
    return { ...setup, publish };
  };

  test(`removing a job from dead letter queue ${dead}, or after its redrive, frees its ID across a crash`, async () => {
    const { system, client, done, publish } = await startFailing();
    await done(client.queues.redrive(dead, { limit: 1 }));
    await system.advance(100);
    await system.server.restart();
    await system.advance(61_000);
    assert.deepEqual([await publish('a'), await publish('b')], [1, 2]);
    await done(client.queues.remove(QUEUE, 5));
    await done(client.queues.remove(dead, 2));
    await system.server.restart();
    await system.advance(5000);
    assert.deepEqual([await publish('a'), await publish('b'), await publish('c')], [6, 7, 3]);
    await done(client.queues.purge(dead));
    assert.deepEqual([await publish('c'), await publish('d'), await publish('a')], [8, 9, 6]);
  });

  test(`removing a job from dead letter queue ${dead} keeps its ID if another group has processed it`, async () => {
    const own = dead === DEAD ? { deadLetter: DEAD } : {};
    const { client, done, publish, work, runs } = await start(own, { code: DEAD, kind: 'queue' });
    await work(() => {}, 'send');
    await work(gone, 'audit');
    const publishAll = async () => {
      for (const id of 'abc') await publish([id], { id });
    };
    await publishAll();
    assert.equal(await done(client.queues.remove(dead, 1)), true);
    await done(client.queues.purge(dead));
    await publishAll();
    assert.equal(runs.join(''), 'aabbcc');
  });

  test(`removing a job from dead letter queue ${dead} keeps its ID if a later group can read it`, async () => {
    const { client, done, publish } = await startFailing({ retain: '1h' });
    await done(client.queues.purge(dead));
    assert.equal(await publish('a'), 1);
  });

  test(`removing an old job from dead letter queue ${dead} does not free a later use of its ID`, async () => {
    const { system, client, done, publish } = await startFailing({ deduplication: { window: '10s' } });
    await system.advance(11_000);
    assert.equal(await publish('a'), 5);
    await done(client.queues.remove(dead, 1));
    assert.equal(await publish('a'), 5);
    await system.advance(61_000);
    system.server.disk.crash();
    const { records } = await system.server.disk.attach().open();
    assert.deepEqual(
      [...records.keys()].filter((key) => key.startsWith('origin/')),
      [],
    );
  });
}

test('the listed name of an automatic dead letter queue resolves to its code', async () => {
  const { client, done, publish, work } = await start();
  await work(gone);
  await publish(['job']);
  const answer = await done(client.request(0, { params: { show: 'codes', name: 'jobs (dead letters)', queue: true } }));
  assert.deepEqual(answer.json(), { items: [{ from: KEPT, to: KEPT, kind: 'queue' }] });
});
