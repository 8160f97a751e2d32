import assert from 'node:assert/strict';
import { performance } from 'node:perf_hooks';
import { test } from 'node:test';
import { connect as connectProvider } from '@trunkline/publisher';
import { connect } from '@trunkline/subscriber';
import { InProcessDaemon, quiet } from '../support/in-process-daemon.js';
import { QUEUE } from '../support/queue-clients.js';
import { until } from '../support/wait.js';

const HOUR = 3_600_000;

for (const by of [HOUR, -HOUR]) {
  test(`ackTimeout, delay and TTL are unaffected when the system date jumps by ${by} ms`, async (t) => {
    const local = await InProcessDaemon.start(t, [{ code: QUEUE, kind: 'queue', ackTimeout: '400ms' }], {
      dataDirectory: 'data',
    });
    await using provider = await connectProvider(local.address, quiet);
    await using client = await connect(local.address, quiet);
    const got: { text: string; at: number; deliveries: number }[] = [];
    const consumer = client.consume(QUEUE, { group: 'g', ack: 'manual' }, (message) => {
      const text = message.text();
      got.push({ text, at: performance.now(), deliveries: message.deliveries });
      if (text === 'expiring') void message.nack({ delayMs: 400 });
      else if (text !== 'out' || message.redelivered) void message.ack();
    });
    await consumer.accepted();
    const find = (text: string, deliveries = 1) =>
      got.find((each) => each.text === text && each.deliveries === deliveries)?.at;
    const began = performance.now();
    const sent = [
      provider.publish(QUEUE, 'out'),
      provider.publish(QUEUE, 'later', { delayMs: 300, ttlMs: 60_000 }),
      provider.publish(QUEUE, 'expiring', { ttlMs: 200 }),
    ];
    await Promise.all(sent);
    await until(() => find('out') !== undefined, 'the message is delivered');
    const { now } = Date;
    Date.now = () => now() + by;
    t.after(() => {
      Date.now = now;
    });
    await until(() => find('out', 2) !== undefined, 'the acknowledgement timeout has expired');
    await until(() => find('later') !== undefined, 'the delay has passed');
    assert.ok(find('out', 2)! - find('out')! >= 395, 'the redelivery is not early');
    assert.ok(find('later')! - began >= 295, 'the delayed message is not early');
    await until(() => local.dispatcher.queues.find(QUEUE)!.depth === 0, 'the third message has expired');
    assert.equal(find('expiring', 2), undefined);
  });
}
