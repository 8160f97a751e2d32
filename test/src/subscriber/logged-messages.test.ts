import assert from 'node:assert/strict';
import { test } from 'node:test';
import { format, inspect } from 'node:util';
import { Daemon } from '@trunkline/dispatcher';
import {
  DataMessage,
  encodeMessage,
  Flag,
  HEADER_BYTES,
  joinBytes,
  silentLog as log,
  Type,
} from '@trunkline/proto/internal';
import { connect as connectProvider } from '@trunkline/publisher';
import { connect, type QueueMessage } from '@trunkline/subscriber';
import { pino } from 'pino';
import { LazyMessage } from '../../../dispatcher/dist/handlers/adapter/lane-message.js';
import { separate } from '../../../subscriber-sdk/dist/message.js';

const header = { type: Type.RESPONSE, code: 7 };
const serialized = (message: object) => JSON.parse(JSON.stringify(message));

function assertShowsOnlyItself(message: object): void {
  const texts = [JSON.stringify(message), inspect(message), format('%o', message)];
  pino({}, { write: (line) => void texts.push(line) }).info({ message });
  for (const text of texts) {
    assert.match(text, /own-key.*own-body/s);
    assert.doesNotMatch(text, /other-body|"0":|Buffer|Uint8Array/);
  }
}

test('a logged response shows its metadata and body, and nothing else of its batch', () => {
  const other = encodeMessage(header, 'other-body');
  const batch = joinBytes([other, encodeMessage(header, { card: 'own-body' }, { key: 'own-key' })]);
  const message = new DataMessage(batch, other.length);
  for (const each of [message, separate(message), new LazyMessage(batch, other.length, batch.length)])
    assertShowsOnlyItself(each);
  assert.equal(message.batch, batch);
});

test('a logged job also shows its ID, its deliveries and the fields that a program has added', async () => {
  await using daemon = await Daemon.start({
    configuration: { services: [{ code: 1, kind: 'queue', storage: 'memory' }] },
  });
  await using provider = await connectProvider(daemon.address, { log });
  await using client = await connect(daemon.address, { log });
  await provider.publish(1, 'own-body', { key: 'own-key', id: 'a' });
  await provider.publish(1, 'other-body');
  const job = await new Promise<QueueMessage>((resolve) =>
    client.consume(1, { group: null, start: 'earliest' }, resolve),
  );
  assertShowsOnlyItself(job);
  const { id, deliveries, tenant, publishedAt } = serialized(Object.assign(job, { tenant: 'acme' }));
  assert.deepEqual([id, deliveries, tenant, publishedAt], ['a', 1, 'acme', job.publishedAt]);
  assert.equal(serialized(Object.assign(job, { toJSON: () => 'replaced' })), 'replaced');
});

test('a message that refers to itself can be logged', () => {
  const message = new DataMessage(encodeMessage(header, 'own-body'), 0);
  Object.assign(message, { context: { message } });
  assert.match(inspect(message, { depth: null }), /own-body/);
  let text = '';
  pino({}, { write: (line) => (text = line) }).info({ message });
  assert.match(text, /own-body/);
});

test('every body and metadata can be serialized, even if malformed', () => {
  const shown = (bytes: Uint8Array) => serialized(new DataMessage(bytes, 0));
  const binary = Buffer.alloc(500_000, 0x80);
  for (const [body, expected] of [
    [undefined, ''],
    [null, null],
    ['12', '12'],
    [{ id: 2n ** 60n }, { id: '1152921504606846976' }],
    [binary, { base64: binary.toString('base64') }],
  ])
    assert.deepEqual(shown(encodeMessage(header, body)).body, expected);
  assert.equal(shown(encodeMessage({ ...header, flags: Flag.JSON }, '{')).body, '{');
  const bytes = encodeMessage(header, 'text', { attrs: { id: 2n ** 60n, raw: Uint8Array.of(1) } });
  assert.deepEqual(shown(bytes).attrs, { id: '1152921504606846976', raw: { base64: 'AQ==' } });
  assert.equal(shown(bytes.fill(0xff, HEADER_BYTES, HEADER_BYTES + 8)).body, 'text');
});
