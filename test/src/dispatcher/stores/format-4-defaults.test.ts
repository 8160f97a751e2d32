// What 1.5.0 has stored keeps its meaning under the defaults of 2.0. test/fixtures/make-old-defaults.mjs wrote the store.
import assert from 'node:assert/strict';
import { readFileSync, writeFileSync } from 'node:fs';
import os from 'node:os';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { gunzipSync } from 'node:zlib';
import { connect as connectPublisher } from '@trunkline/publisher';
import { type ConsumeOptions, connect } from '@trunkline/subscriber';
import { temporaryFolder } from '../../support/cli-daemon.js';
import { repository } from '../../support/command.js';
import { InProcessDaemon, quiet } from '../../support/in-process-daemon.js';
import { until } from '../../support/wait.js';

const FIXTURE = join(repository, 'test/fixtures/store-4-defaults');
const { date } = JSON.parse(readFileSync(join(FIXTURE, 'made.json'), 'utf8')) as { date: number };
const [ORDERS, ORDERED] = [4001, 4002];
const DAY = 86_400_000;
const services = [
  { code: ORDERS, kind: 'queue', groups: ['shipping'] },
  { code: ORDERED, kind: 'queue', order: 'key' },
];

/** Opens a copy of the fixture `days` after its creation. With `isConverted`, an earlier start has converted it. */
async function open(t: TestContext, isConverted: boolean, days = 0) {
  const dataDirectory = temporaryFolder(t);
  for (const name of ['queues.db', 'queues.note'])
    writeFileSync(join(dataDirectory, name), gunzipSync(readFileSync(join(FIXTURE, `${name}.gz`))));
  const uptime = os.uptime() + (days * DAY) / 1000;
  t.mock.method(Date, 'now', () => date + days * DAY);
  t.mock.method(os, 'uptime', () => uptime);
  const start = () => InProcessDaemon.start(t, services, { dataDirectory, drain: '1ms' });
  if (isConverted) await (await start()).daemon.stop();
  const { address, dispatcher } = await start();
  const [client, publisher] = await Promise.all([connect(address, quiet), connectPublisher(address, quiet)]);
  t.after(() => Promise.all([client.close(), publisher.close()]));
  /** Returns the gaps and messages of a consumer, up to the message `last`. */
  const read = async (code: number, options: ConsumeOptions, last: string) => {
    const lines: string[] = [];
    const consumer = client.consume(code, options, (message) => void lines.push(message.text()));
    consumer.on('gap', ({ count }) => lines.push(`gap ${count}`));
    await until(() => lines.includes(last), `${options.group} has received "${last}"`, 60_000);
    await consumer.stop();
    return lines;
  };
  return { client, publisher, read, optionsOf: (code: number) => dispatcher.queues.find(code)!.options };
}

for (const isConverted of [false, true]) {
  const when = isConverted ? 'at the second start' : 'at the first start';

  test(`stored groups keep their positions and filters beside a declared one, ${when}`, async (t) => {
    const { client, read } = await open(t, isConverted);
    const unfiltered = client.consume(ORDERS, { group: 'eu' }, () => {});
    unfiltered.on('error', () => {});
    await assert.rejects(unfiltered.accepted(), { code: 'FILTER_INVALID' });
    assert.deepEqual(await read(ORDERS, { group: 'shipping' }, 'third'), ['gap 1', 'second', 'third']);
    assert.deepEqual(await read(ORDERS, { group: 'eu', filter: 'tag == "eu"' }, 'third'), ['third']);
    assert.deepEqual(await read(ORDERS, { group: 'billing' }, 'third'), ['second', 'third']);
  });

  test(`a stored declaration keeps its ackTimeout and retry, ${when}`, async (t) => {
    const { optionsOf } = await open(t, isConverted);
    const retry = { immediateRetries: 2, initialDelay: 100, factor: 2, maxDelay: 30_000, jitter: 0.2 };
    assert.deepEqual([optionsOf(77).ackTimeout, optionsOf(77).retry], [30_000, retry]);
    assert.deepEqual([optionsOf(78).ackTimeout, optionsOf(78).retry], [300_000, 'immediate']);
  });

  test(`a stored delayed job keeps blocking its key, ${when}`, async (t) => {
    const { publisher, read } = await open(t, isConverted);
    await publisher.publish(ORDERED, 'newer', { key: 'a' });
    await publisher.publish(ORDERED, 'last', { key: 'b' });
    assert.deepEqual(await read(ORDERED, { group: 'unread' }, 'last'), ['other', 'last']);
    assert.deepEqual(await read(ORDERED, { group: 'read' }, 'last'), ['last']);
  });

  test(`a stored delayed job runs first in its key when it is due, ${when}`, async (t) => {
    const { read } = await open(t, isConverted, 21);
    for (const group of ['read', 'unread']) {
      const lines = await read(ORDERED, { group }, 'behind');
      assert.deepEqual(
        lines.filter((line) => line !== 'other'),
        ['barrier', 'behind'],
      );
    }
  });
}
