// The service option `"serves": "events"`.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { Subscription as Request } from '@trunkline/publisher/core';
import type { Client } from '@trunkline/subscriber/core';
import { CODE, observe, standalone, type Topology, topologies } from '../../support/topologies.js';

const RING = { keep: { ring: 3 } };
const EVENTS = { ...RING, serves: 'events', retry: true };

/** Returns a function that lists the events and gaps of a new subscription. */
function read(client: Client, options: object = {}): () => string {
  const lines = observe(client.subscribe(CODE, options));
  return () => lines.flatMap((line) => (/^(live|stale)/.test(line) ? [] : line.split(' ')[0]!)).join(' ');
}

/** Ends the handler's current run, and waits for the next one. */
async function restart({ advance }: Topology, requests: Request[]): Promise<void> {
  const { length } = requests;
  requests.at(-1)!.end({ code: 'REFUSED', message: 'restarting', retryable: true });
  await advance(3000);
  assert.equal(requests.length, length + 1);
}

async function send({ advance }: Topology, requests: Request[], ...events: string[]): Promise<void> {
  await advance(500);
  for (const event of events) requests.at(-1)!.respond(event, { tag: event });
  await advance(500);
}

/** Subscribes briefly, and returns the position from which a later subscription can resume. */
async function positionOf({ client, advance }: Topology) {
  const subscription = client().subscribe(CODE, {}, () => {});
  let position = {};
  subscription.on('accepted', ({ epoch, sequence }) => {
    position = { epoch, after: sequence };
  });
  await advance(500);
  subscription.unsubscribe();
  await advance(500);
  return position;
}

for (const [where, start] of topologies) {
  for (const keep of [RING.keep, 'none']) {
    test(`each new run has a gap at its start and one before its first event, with keep ${JSON.stringify(keep)} ${where}`, async () => {
      const topology = await start({ ...EVENTS, keep }, { keep });
      const requests = await topology.provide();
      const all = read(topology.client());
      const filtered = read(topology.client(), { filter: 'tag == "b"' });
      await topology.advance(500);
      await restart(topology, requests);
      await send(topology, requests, 'a');
      await restart(topology, requests);
      await send(topology, requests, 'b');
      assert.deepEqual([all(), filtered()], ['gap gap a gap gap b', 'gap gap gap gap b']);
    });
  }

  test(`a run whose first event accepts the request has one gap, like a first run ${where}`, async () => {
    const topology = await start(EVENTS, RING);
    let answers = true;
    const requests = await topology.provide(() => (answers ? undefined : new Promise(() => {})));
    const seen = read(topology.client());
    await send(topology, requests, 'a');
    answers = false;
    await restart(topology, requests);
    await send(topology, requests, 'b', 'c');
    assert.equal(seen(), 'gap a gap b c');
  });

  test(`without the option, only a first run has no gap ${where}`, async () => {
    const topology = await start({ ...RING, retry: true }, RING);
    const requests = await topology.provide();
    const seen = read(topology.client());
    await send(topology, requests, 'a');
    await restart(topology, requests);
    await send(topology, requests, 'b');
    assert.equal(seen(), 'a gap gap b');
  });

  test(`a move by failoverAfter reports its gap before the stream is live ${where}`, async () => {
    const topology = await start({ ...EVENTS, failoverAfter: '1s' }, RING);
    const primary = await topology.provide();
    await topology.provide((request) => void request.respond('b'));
    const seen = observe(topology.client().subscribe(CODE));
    await send(topology, primary, 'a');
    primary[0]!.stale('down');
    await topology.advance(2000);
    assert.deepEqual(seen, ['live', 'gap 0 history', 'a', 'stale: down', 'gap 0 history', 'live', 'b']);
  });

  for (const first of ['client', 'nearClient'] as const) {
    for (const cause of ['a new run', 'gap()']) {
      for (const after of [[], ['d']]) {
        test(`a full ring with ${after.length} events after ${cause} has a gap, opened by a ${first} ${where}`, async () => {
          const topology = await start(EVENTS, RING);
          const requests = await topology.provide();
          read(topology[first]());
          await send(topology, requests, 'a', 'b', 'c');
          if (cause === 'gap()') requests[0]!.gap();
          else await restart(topology, requests);
          await send(topology, requests, ...after);
          for (let count = 0; count < 2; count++) {
            const late = read(topology.client());
            await topology.advance(500);
            assert.equal(late(), after.length === 0 ? 'gap a b c' : 'gap b c d');
          }
          await send(topology, requests, 'x', 'y', 'z');
          const later = read(topology.client());
          await topology.advance(500);
          assert.equal(later(), 'x y z');
        });
      }
    }
  }

  test(`a resuming subscriber gets a gap only if it was away before the run's first event ${where}`, async () => {
    const topology = await start(EVENTS, RING);
    const requests = await topology.provide();
    read(topology.client());
    await send(topology, requests, 'a');
    const before = await positionOf(topology);
    await restart(topology, requests);
    const during = await positionOf(topology);
    await send(topology, requests, 'b');
    const after = await positionOf(topology);
    await send(topology, requests, 'c');
    const views = [before, during, after].map((position) => read(topology.client(), { start: position }));
    await topology.advance(500);
    assert.deepEqual(
      views.map((view) => view()),
      ['gap b c', 'gap b c', 'c'],
    );
  });

  test(`resuming a stream that has closed without any event is a gap ${where}`, async () => {
    const topology = await start(EVENTS, RING);
    const requests = await topology.provide();
    const position = await positionOf(topology);
    await topology.advance(5000);
    assert.equal(requests[0]!.over, true);
    const seen = read(topology.client(), { start: position });
    await topology.advance(500);
    assert.equal(seen(), 'gap');
    await send(topology, requests, 'a', 'b');
    assert.equal(seen(), 'gap gap a b', 'the run may have connected its feed after the first gap');
  });

  test(`a call gets no gap, unlike a subscriber that has joined it ${where}`, async () => {
    const topology = await start(EVENTS, RING);
    const requests = await topology.provide();
    const failure = topology
      .client()
      .request(CODE)
      .catch(({ code }) => code);
    await topology.advance(500);
    const seen = read(topology.client());
    await topology.advance(500);
    await restart(topology, requests);
    requests[1]!.end();
    await topology.advance(500);
    assert.deepEqual([seen(), requests.length], ['gap end', 2]);
    assert.equal(await failure, 'COMPLETED');
  });
}

test('with the send handler all, only a handler that starts later has a gap at its start', async () => {
  const topology = await standalone({ ...EVENTS, sendHandler: 'all' });
  const [one, other] = [await topology.provide(), await topology.provide()];
  const seen = read(topology.client());
  await send(topology, one, 'a');
  await restart(topology, other);
  await send(topology, other, 'b');
  const late = read(topology.client());
  await topology.advance(500);
  assert.deepEqual([seen(), late()], ['gap a gap gap b', 'gap a b']);
});

test('the gaps of runs that fail without an event do not reset the backoff', async () => {
  const { provide, client, advance } = await standalone(EVENTS);
  const requests = await provide();
  read(client());
  for (let step = 0; step < 20; step++) {
    await advance(3000);
    requests.at(-1)!.end({ code: 'REFUSED', retryable: true });
  }
  assert.ok(requests.length <= 7, `${requests.length} runs`);
});
