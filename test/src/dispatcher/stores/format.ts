// Tests that the current dispatcher reads stores of every format version. test/fixtures/make-store.mjs generates the
// fixtures.
import assert from 'node:assert/strict';
import { mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import os, { tmpdir } from 'node:os';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { gunzipSync } from 'node:zlib';
import { Connection, silentLog } from '@trunkline/proto/internal';
import { nodeContext } from '@trunkline/proto/internal/connect';
import { ZmtpTransport } from '@trunkline/proto/internal/node';
import { Provider } from '@trunkline/publisher';
import { type Client, connect, type QueueMessage } from '@trunkline/subscriber';
import { automaticCodeOf } from '../../../../dispatcher/dist/options/dead-letter-codes.js';
import { InProcessDaemon } from '../../support/in-process-daemon.js';
import { until } from '../../support/wait.js';

interface Fixture {
  readonly name: string;
  readonly folder: URL;
  /** Creation time of the fixture. `instance` identifies the process that published its messages. */
  readonly date: number;
  readonly instance: string;
}

const [ORDERS, DEAD, LATER, RING, SHORT, DECLARED] = [4001, 4002, 4003, 4004, 4005, 77];
const ARCHIVE = 4006;
const DAY = 86_400_000;

/**
 * Starts a dispatcher on a copy of the fixture, with the clock set `days` after its creation, and connects a client.
 */
async function open(t: TestContext, made: Fixture, days = 0): Promise<{ address: string; client: Client }> {
  t.mock.method(Date, 'now', () => made.date + days * DAY);
  // Advance the uptime too, because the dispatcher does not trust the wall clock alone on the machine that wrote the
  // store.
  const uptime = os.uptime() + (days * DAY) / 1000;
  t.mock.method(os, 'uptime', () => uptime);
  const folder = mkdtempSync(join(tmpdir(), 'trunkline-'));
  const dataDirectory = join(folder, 'data');
  mkdirSync(dataDirectory);
  for (const name of readdirSync(made.folder).filter((each) => each.endsWith('.gz'))) {
    writeFileSync(
      join(dataDirectory, name.slice(0, -'.gz'.length)),
      gunzipSync(readFileSync(new URL(name, made.folder))),
    );
  }
  const address = `ipc://${join(folder, 'socket')}`;
  const queue = (code: number, options: object = {}) => ({ code, kind: 'queue', ...options });
  await InProcessDaemon.open(t, {
    listen: [address],
    dataDirectory,
    drain: '1ms',
    log: { level: 'error' },
    services: [
      queue(ORDERS, { maxDeliveries: 3, deadLetter: DEAD }),
      queue(DEAD),
      queue(LATER),
      queue(RING, { maxMessages: 3, full: 'dropOldest' }),
      queue(SHORT, { maxMessage: 200 }),
      ...(recorded.includes(made.name) ? [queue(ARCHIVE)] : []),
    ],
  });
  const client = await connect(address);
  // This hook runs after the dispatcher has stopped.
  t.after(async () => {
    await client.close();
    rmSync(folder, { recursive: true });
  });
  return { address, client };
}

/**
 * Consumes everything that a group can receive now without acknowledging, and asserts that there are `count` messages.
 */
async function take(client: Client, code: number, group: string, count: number, filter = '') {
  const taken: QueueMessage[] = [];
  const lost: number[] = [];
  const consumption = client.consume(code, { group, filter, ack: 'manual' }, (message) => void taken.push(message));
  consumption.on('gap', (gap) => lost.push(gap.count));
  await until(() => taken.length >= count, `group ${group} of ${code} has received ${count} messages`);
  // The response to this request arrives after all pending deliveries.
  await client.queues.list();
  assert.equal(taken.length, count);
  return { taken, lost };
}

/** Formats each message as its sequence number and delivery count, such as `3x2`. */
const counts = ({ taken }: { taken: readonly QueueMessage[] }) =>
  taken.map(({ sequence, deliveries }) => `${sequence}x${deliveries}`).join(' ');
const texts = ({ taken }: { taken: readonly QueueMessage[] }) => taken.map((message) => message.text());

/**
 * Expected delivery counts per fixture. Format 1 does not record which in-flight messages had reached a handler, so all
 * of them count as delivered.
 */
const waiting: Readonly<Record<string, string>> = {
  'store-1': '9x2 10x2 11x2',
  'store-2': '9x2 10x1 11x1',
  'store-3': '9x2 10x1 11x1',
  'store-4': '9x2 10x1 11x1',
  'store-5': '9x2 10x1 11x1',
};
/** Number of messages in the queue that rejected every second publish, per fixture. */
const short: Readonly<Record<string, number>> = { 'store-3': 75, 'store-4': 75, 'store-5': 75 };
/** Number of queues with one message each, starting at code 5000, per fixture. */
const many: Readonly<Record<string, number>> = { 'store-4': 200, 'store-5': 200 };
/** The fixtures that have the gap of a recording, a declared group and an automatic dead letter queue. */
const recorded = ['store-5'];
const DELAYED = '3x2 5x3';
const lives: [day: number, delaysAreOver: boolean, ofPublishers: string[]][] = [
  [19, false, ['for 365 days']],
  [21, true, ['for 365 days']],
  [31, true, ['for 365 days', 'from day 30 to day 60']],
  [61, true, ['for 365 days']],
  [366, true, []],
  [1001, true, ['in 1000 days']],
];

/**
 * Registers the tests for one fixture. Each fixture needs its own process, because publishers are identified by their
 * creation order within a process.
 * @param folder A store that `make-store.mjs` has written in the format of that fixture, to be tested in its place.
 */
export function testFormat(name: string, folder = new URL(`../../../fixtures/${name}/`, import.meta.url)): void {
  const made: Fixture = { name, folder, ...JSON.parse(readFileSync(new URL('made.json', folder), 'utf8')) };

  test(`${made.name}: every message has its body, tag, key, attributes and content type`, async (t) => {
    const { client } = await open(t, made);
    const { taken } = await take(client, ORDERS, 'new', 10);
    const bytes = Uint8Array.from({ length: 256 }, (_, index) => index);
    const limits = { most: 2n ** 63n - 1n, least: -(2n ** 63n), raw: Uint8Array.of(0, 255), text: 'ü' };
    const expected: [number, string | Uint8Array, string, string, object, string][] = [
      [1, '{"n":1}', 'buy', 'ACME', { price: 99.5, count: 7, urgent: true }, ''],
      [2, 'Grüße', '', 'EMCA', {}, 'text/plain'],
      [3, bytes, '', '', {}, 'application/octet-stream'],
      [4, '', 'empty', '', {}, ''],
      [5, 'x'.repeat(20_000), '', 'ACME', {}, ''],
      [6, '{"n":6}', '', '', limits, ''],
      [7, '{"n":7}', '', 'ACME', {}, ''],
      [9, '{"n":9}', '', 'ACME', {}, ''],
      [10, '{"n":10}', '', 'ACME', {}, ''],
      [11, 'in the log', '', 'LOG', {}, ''],
    ];
    for (const [index, [sequence, body, tag, key, attrs, contentType]] of expected.entries()) {
      const message = taken[index]!;
      assert.deepEqual([message.sequence, message.tag, message.key], [sequence, tag, key]);
      assert.deepEqual([{ ...message.attrs }, message.contentType], [attrs, contentType]);
      assert.deepEqual(Buffer.from(message.body), Buffer.from(body));
    }
  });

  test(`${made.name}: every group resumes at its position, with its filter, delivery counts and gaps`, async (t) => {
    const { client } = await open(t, made);
    const [orders] = await client.queues.list();
    assert.deepEqual(
      orders?.groups.map(({ name, position, filter }) => [name, position, filter]),
      [
        ['archive', 0, ''],
        ['audit/Ä', 4, 'key == "ACME"'],
        ['billing', 2, ''],
      ],
    );
    // Messages 3 and 5 are delayed, and 4, 6 and 7 are already settled.
    assert.equal(counts(await take(client, ORDERS, 'billing', 3)), waiting[made.name]);
    assert.equal(counts(await take(client, ORDERS, 'audit/Ä', 4, 'key == "ACME"')), '5x2 7x1 9x1 10x1');
    const slow = await take(client, RING, 'slow', 3);
    assert.deepEqual([slow.lost, texts(slow)], [[2], ['fourth', 'fifth', 'sixth']]);
  });

  if (recorded.includes(name)) {
    test(`${name}: a declared group has the gap of a recording at its place, and a failed job is kept`, async (t) => {
      const { client } = await open(t, made);
      const lines: string[] = [];
      const consumer = client.consume(ARCHIVE, { group: 'declared' }, (message) => void lines.push(message.text()));
      consumer.on('gap', ({ reason }) => lines.push(reason));
      await until(() => lines.includes('after'), 'the recording is delivered');
      assert.deepEqual(lines.slice(0, 3), ['before', 'recording', 'after']);
      const dead = await client.queues.peek(automaticCodeOf(ARCHIVE));
      assert.deepEqual(
        dead.map(({ text }) => text),
        ['before'],
      );
    });
  }

  test(`${made.name}: a dead letter has its origin attributes`, async (t) => {
    const { client } = await open(t, made);
    const { taken } = await take(client, DEAD, 'new', 1);
    const { deadReason, deadOrigin, deadGroup, deadSequence, deadCount, most } = taken[0]!.attrs;
    assert.deepEqual(
      [deadReason, deadOrigin, deadGroup, deadSequence, deadCount],
      ['no such customer', 4001, 'billing', 6, 3],
    );
    assert.equal(most, 2n ** 63n - 1n);
  });

  test(`${made.name}: a queue declared at run time has its name, options and messages`, async (t) => {
    const { client } = await open(t, made);
    const queue = (await client.queues.list()).find(({ code }) => code === DECLARED);
    assert.deepEqual([queue?.name, queue?.declaredBy, queue?.messages], ['made at run time', 'admin', 2]);
    assert.deepEqual(texts(await take(client, DECLARED, 'new', 2)), ['a', 'b']);
  });

  if (name in many) {
    test(`${made.name}: queues that share tables each have their own message`, async (t) => {
      const { client } = await open(t, made);
      for (let code = 5000; code < 5000 + many[name]!; code++) {
        const messages = await client.queues.peek(code);
        assert.deepEqual(
          messages.map(({ text }) => text),
          [`in queue ${code}`],
        );
      }
    });
  }

  for (const [day, delaysAreOver, later] of lives) {
    const billing = delaysAreOver ? `${DELAYED} ${waiting[made.name]}` : waiting[made.name]!;
    test(`${made.name}: delays and TTLs expire on schedule (day ${day})`, async (t) => {
      const { client } = await open(t, made, day);
      assert.equal(counts(await take(client, ORDERS, 'billing', billing.split(' ').length)), billing);
      assert.deepEqual(texts(await take(client, LATER, 'new', later.length)).sort(), later);
    });
  }

  test(`${made.name}: a retried publish is deduplicated and keeps its sequence number`, async (t) => {
    const { address, client } = await open(t, made);
    const context = nodeContext();
    const transport = new ZmtpTransport();
    t.after(() => transport.close());
    // Both publishers are identified by their process instance and their creation order within it.
    const identity = { instance: Uint8Array.from(Buffer.from(made.instance, 'hex')), name: 'again' };
    const [first, second] = [new Provider(), new Provider()];
    for (const provider of [first, second]) {
      provider.attach(
        new Connection({ context: { ...context, identity }, transport, addresses: [address], log: silentLog }),
      );
      t.after(() => provider.close());
    }
    const again = (count: number) => Array.from({ length: count }, () => ({ body: 'again' }));
    assert.deepEqual(await first.publishMany(ORDERS, again(10)), [1, 2, 3, 4, 5, 6, 7, 8, 9, 10]);
    assert.deepEqual(await second.publishMany(ORDERS, again(2)), [11, 12], 'the second message is new');
    const { taken } = await take(client, ORDERS, 'new', 11);
    assert.equal(taken.filter(({ sequence }) => sequence > 11).length, 1);
    for (let sequence = 1; sequence <= (short[name] ?? 0); sequence++) {
      assert.equal(await first.publish(SHORT, 'again'), sequence);
      await assert.rejects(first.publish(SHORT, 'x'.repeat(300)), { code: 'MESSAGE_TOO_LARGE' });
    }
  });
}
