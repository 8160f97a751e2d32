import assert from 'node:assert/strict';
import { test } from 'node:test';
import { MemoryDispatcher, ordinal, type RawPeer, type Received } from '../../support/memory-dispatcher.js';
import { MemorySystem } from '../../support/memory-system.js';
import { CODE, recordEvents, serve } from './gap-helpers.js';

const LONG = 'x'.repeat(1000);

/** Sets up a stream whose only subscriber returns no credit. */
async function stuckOn(options: object, limits: object = {}) {
  const made = await MemoryDispatcher.start([{ code: CODE, returnHandlers: ['broadcast', 'group'] }], {
    session: { outbox: '16KiB' },
  });
  const provider = await made.provider(CODE);
  const peer = await made.peer({ receiveWindow: 4096, ...limits });
  peer.consuming = false;
  peer.request(CODE, 1, options);
  await made.settle();
  const [asked] = provider.take('REQUEST');
  provider.answer(asked!);
  await made.settle();
  return { made, provider, peer, asked: asked! };
}

async function send(made: MemoryDispatcher, provider: RawPeer, asked: Received, count: number): Promise<void> {
  for (let each = 0; each < count; each++) {
    provider.respond(asked, LONG, { tag: each % 2 === 0 ? 'alarm' : 'fine' });
    await made.settle();
  }
}

for (const options of [{}, { filter: 'tag == "alarm"' }, { filter: 'true', returnHandler: 'group', group: 'g' }]) {
  test(`a request accepted between dropped responses gets gaps only for later responses: ${JSON.stringify(options)}`, async () => {
    const { made, provider, peer, asked } = await stuckOn(options);
    for (const request of [2, 3]) {
      await send(made, provider, asked, 60);
      peer.request(CODE, request, options);
      await made.settle();
    }
    await send(made, provider, asked, 60);
    peer.resume();
    await made.settle();
    const got = peer.take().filter(({ type }) => type !== 'POSITION');
    const gaps = got.filter(({ type }) => type === 'GAP').length;
    assert.ok(gaps >= 3, `${gaps} gaps`);
    let number = Number(got[0]!.fields.count);
    let last = 0;
    for (const { type, sequence, fields } of got) {
      if (type === 'ACCEPTED') {
        assert.ok(last <= sequence, `${last} arrived before the ACCEPTED at ${sequence}`);
        if (number > 0)
          assert.equal(fields.count, number, 'ACCEPTED carries the delivery count of the preceding response');
        last = sequence;
      } else if (type === 'GAP') {
        const { first, count } = fields as { first: number; count: number };
        assert.ok(first > last, `a gap from ${first} arrived after ${last}`);
        if (number > 0) number += count;
        last = Number(fields.last);
      } else {
        assert.ok(sequence > last, `${sequence} arrived after ${last}`);
        if (number > 0) number++;
        last = sequence;
      }
    }
  });
}

test('identical subscriptions of one client each get an exact gap count', async () => {
  for (const options of [{}, { filter: 'tag == "alarm"' }]) {
    const system = await MemorySystem.start([{ code: CODE }], { session: { outbox: '16KiB' } });
    const sources: { respond(body: string, meta: object): boolean }[] = [];
    system.provider().provide(CODE, (subscription) => void sources.push(subscription));
    const client = system.client({ receiveWindow: 4096 });
    const told: number[] = [];
    const due: number[] = [];
    const subscribe = async () => {
      const index = told.push(0) - 1;
      due.push(0);
      const subscription = client.subscribe(CODE, options, () => void told[index]!++);
      subscription.on('gap', ({ count }) => {
        told[index]! += count;
      });
      await system.settle();
    };
    await subscribe();
    const session = client.connection.session!;
    const { consume } = session;
    let held = 0;
    // Intercept `consume` so that the client returns no credit.
    session.consume = (bytes) => {
      held += bytes;
    };
    for (let round = 0; round < 3; round++) {
      for (let count = 0; count < 60; count++) {
        sources[0]!.respond(LONG, { tag: count % 2 === 0 ? 'alarm' : 'fine' });
        await system.settle();
      }
      const all = 'filter' in options ? 30 : 60;
      for (let index = 0; index < due.length; index++) due[index]! += all;
      if (round < 2) await subscribe();
    }
    session.consume = consume;
    session.consume(held);
    await system.advance(2000);
    assert.deepEqual(told, due, JSON.stringify(options));
  }
});

test('the gap for an oversized response follows the responses buffered before it', async () => {
  const { made, provider, peer, asked } = await stuckOn({}, { maxMessage: 1500 });
  await send(made, provider, asked, 8);
  provider.respond(asked, LONG + LONG);
  provider.respond(asked, LONG + LONG);
  await made.settle();
  peer.request(CODE, 2);
  await made.settle();
  await send(made, provider, asked, 1);
  peer.resume();
  await made.settle();
  const [, ...rest] = peer.take();
  const places = rest.map(({ type, sequence, fields }) =>
    type === 'GAP'
      ? `gap ${fields.count} of ${ordinal(fields.first)}-${ordinal(fields.last)}`
      : type === 'RESPONSE'
        ? ordinal(sequence)
        : type,
  );
  assert.deepEqual(places, [1, 2, 3, 4, 5, 6, 7, 8, 'gap 2 of 9-10', 'ACCEPTED', 11]);
});

test('an oversized response in a snapshot causes a gap in its position, only for the late subscriber', async () => {
  const { system, source } = await serve({ keep: { ring: 10 } });
  const client = system.client({ maxMessage: 1500 });
  const before = recordEvents(client.subscribe(CODE));
  await system.settle();
  for (const text of ['1', LONG + LONG, LONG + LONG, '4', LONG + LONG]) source.respond(text);
  await system.settle();
  const expected = ['1', 'gap 2 of 2-3', '4', 'gap 1 of 5-5'];
  assert.deepEqual(before.splice(0), ['1', 'gap 1 of 2-2', 'gap 1 of 3-3', '4', 'gap 1 of 5-5']);
  const late = recordEvents(client.subscribe(CODE));
  await system.settle();
  assert.deepEqual([before, late], [[], expected]);
});
