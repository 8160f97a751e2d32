// The short form is in process/queues/amqp-shutdown.test.ts.

import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { startAmqp, startClient } from '../support/amqp-daemon.js';
import { freePort } from '../support/process-system.js';
import { findPython, requires } from '../support/requirements.js';
import { until } from '../support/wait.js';

const RESTARTS = 20;
const ORDERS = 12;
const LIMIT = 120_000;

test('Celery with four pool processes loses no task in 20 graceful restarts', requires('celery'), async (t) => {
  const { daemon, url } = await startAmqp(t, { amqp: { address: `127.0.0.1:${await freePort()}` } });
  const env = { AMQP_URL: url, JOURNAL: join(daemon.folder, 'journal') };
  writeFileSync(env.JOURNAL, '');
  const count = (event: string) =>
    new Set(readFileSync(env.JOURNAL, 'utf8').match(new RegExp(`${event} \\d+`, 'g'))).size;
  const python = (...args: string[]) => startClient(t, findPython('kombu', 'celery')!, args, { env });
  const worker = python('-m', 'celery', '-A', 'retrying_tasks', 'worker', '--concurrency', '4', '--without-mingle');
  try {
    for (let first = 0; first < RESTARTS * ORDERS; first += ORDERS) {
      const producer = python('retrying_tasks.py', `${first}`, `${first + ORDERS}`);
      await until(() => count('started') > first, 'a task has started', LIMIT);
      const delay = Math.round(Math.random() * 800);
      await Promise.all([producer.done, sleep(delay)]);
      await daemon.stop();
      t.diagnostic(`a restart after ${delay} ms left ${first + ORDERS - count('shipped')} orders unfinished`);
      await daemon.start();
      await until(() => count('shipped') === first + ORDERS, `all ${first + ORDERS} orders are shipped`, LIMIT);
    }
  } catch (error) {
    t.diagnostic(worker.output.slice(-8000));
    throw error;
  } finally {
    // SIGKILL would leave the pool processes behind.
    worker.child.kill('SIGTERM');
    await worker.done;
  }
});
