import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { ReturnHandler } from '@trunkline/dispatcher';
import { Flag } from '@trunkline/proto/internal';
import type { Client } from '@trunkline/subscriber/core';
import { MemoryDispatcher } from '../../support/memory-dispatcher.js';
import type { MemoryLink } from '../../support/memory-link.js';
import { CODE, POSITION_WAIT_MS, recordEvents, serve, whileDisconnected } from './gap-helpers.js';

const ALARMS = { filter: 'tag == "alarm"' };

/** Sends `alarms` responses that match the `ALARMS` filter, then `others` responses that do not. */
function send(source: { respond(body: string, meta?: object): boolean }, alarms: number, others: number): void {
  for (let count = 0; count < alarms; count++) source.respond('!', { tag: 'alarm' });
  for (let count = 0; count < others; count++) source.respond('fine');
}

test("a filtered subscriber's gap counts only matching responses, for every keep mode", async () => {
  const cases: [unknown, number, number, string[]][] = [
    ['none', 0, 50, []],
    ['none', 3, 50, ['gap 3 of 2-54']],
    ['last', 0, 50, []],
    ['lastPerKey', 0, 50, []],
    [{ ring: 10 }, 0, 50, []],
    [{ ring: 10 }, 3, 50, ['gap 3 of 2-44']],
    [{ ring: 10 }, 7, 5, ['gap 2 of 2-3', '!', '!', '!', '!', '!']],
    [{ ring: 100 }, 3, 5, ['!', '!', '!']],
  ];
  for (const [keep, alarms, others, expected] of cases) {
    const { system, source } = await serve({ keep });
    const client = system.client();
    const lines = recordEvents(client.subscribe(CODE, ALARMS));
    await system.settle();
    send(source, 1, 0);
    await system.settle();
    assert.deepEqual(lines.splice(0), ['!']);
    for (let round = 0; round < 2; round++) {
      await whileDisconnected(system, client, () => send(source, alarms, others));
      if (round === 0) assert.deepEqual(lines.splice(0), expected, JSON.stringify([keep, alarms, others]));
      await whileDisconnected(system, client, () => {});
    }
    assert.equal(lines.length, expected.length, 'the gap is reported once');
  }
});

test('the gap count includes responses that were in flight when the link failed', async () => {
  const { system, source } = await serve();
  const [first, second, third] = [system.client(), system.client(), system.client()];
  const group = { return: 'group', group: 'g' };
  const [one, two] = [first, second].map((client) => recordEvents(client.subscribe(CODE, group)));
  const [alarms, all] = [ALARMS, {}].map((options) => recordEvents(third.subscribe(CODE, options)));
  await system.settle();
  system.server.runtime.latency = 50;
  send(source, 4, 4);
  await system.advance(75); // The responses have left the dispatcher.
  await whileDisconnected(system, first, () => whileDisconnected(system, third, () => send(source, 0, 2)));
  assert.deepEqual(one, ['gap 4 of 1-10']);
  assert.equal(two!.length, 6, 'the other group member received its share and all later responses');
  assert.deepEqual([alarms, all], [['gap 4 of 1-10'], ['gap 10 of 1-10']]);
});

const REPLACED = [{ filter: 'true' }, { return: 'group', group: 'g' }] as const;

test('responses conflated in the outbox do not count as lost', async () => {
  for (const options of REPLACED) {
    const { system, source } = await serve();
    const client = system.client({ receiveWindow: 4096 });
    const lines = recordEvents(client.subscribe(CODE, { ...options, overflow: 'latest' }));
    await system.settle();
    const link = client.connection.session!.link as MemoryLink;
    // Pause the link so that the client returns no credit.
    link.pause();
    for (let count = 0; count < 30; count++) source.respond('x'.repeat(1000), { key: 'a' });
    await system.settle();
    link.resume();
    await system.advance(POSITION_WAIT_MS);
    const { conflated } = system.server.dispatcher.core.counters;
    assert.match(lines.at(-2)!, /^gap 0/);
    assert.equal(lines.splice(0).length - 1 + conflated, 30);
    assert.ok(conflated > 15, `${conflated} replaced`);
    await whileDisconnected(system, client, () => send(source, 2, 0));
    assert.deepEqual(lines, ['gap 2 of 31-32'], JSON.stringify(options));
  }
});

test('retained responses that conflation had replaced do not hide the loss of another key', async () => {
  const cases = [
    [{ ring: 3 }, 'b', [0]],
    [{ ring: 3 }, 'a', []],
    ['last', 'a', []],
  ] as const;
  for (const [keep, firstKey, gaps] of cases) {
    const { system, source } = await serve({ keep });
    const client = system.client({ receiveWindow: 4096 });
    const counts: number[] = [];
    client
      .subscribe(CODE, { filter: 'true', overflow: 'latest' }, () => {})
      .on('gap', ({ count }) => counts.push(count));
    await system.settle();
    // The client receives this response, but its credit does not return.
    const { session } = client.connection;
    session!.consume = () => {};
    source.respond('x'.repeat(5000), { key: 'a' });
    await system.settle();
    for (const key of [firstKey, ...'aaaaaaaa']) source.respond('1', { key });
    await system.settle();
    assert.ok(system.server.dispatcher.core.counters.conflated >= 7);
    await whileDisconnected(system, client, () => {});
    assert.deepEqual(counts, gaps, JSON.stringify([keep, firstKey]));
  }
});

test('an ACCEPTED queued among responses carries the delivery count of the preceding response (M-112)', async () => {
  const made = await MemoryDispatcher.start([{ code: CODE }]);
  const provider = await made.provider(CODE);
  const peer = await made.peer({ receiveWindow: 4096 });
  peer.consuming = false;
  const ask = async (request: number) => {
    peer.request(CODE, request, { filter: 'true', overflow: 'latest' });
    await made.settle();
  };
  await ask(1);
  const [asked] = provider.take('REQUEST');
  provider.answer(asked!);
  for (const request of [2, 3]) {
    for (let count = 0; count < 10; count++) {
      provider.respond(asked!, 'x'.repeat(1000), { key: 'a' });
      await made.settle();
    }
    await ask(request);
  }
  peer.resume();
  await made.settle();
  await ask(4);
  let number = 0;
  const answers: number[] = [];
  for (const { type, flags, fields } of peer.take()) {
    if (type === 'RESPONSE' && (flags & Flag.SNAPSHOT) === 0) number++;
    if (type !== 'ACCEPTED') continue;
    number ||= Number(fields.count);
    answers.push(Number(fields.count) - number);
  }
  assert.deepEqual(answers, [0, 0, 0, 0]);
  assert.ok(made.dispatcher.core.counters.conflated > 10);
});

test('a fully disconnected group reports each lost response exactly once', async () => {
  const { system, source } = await serve();
  const clients = [system.client(), system.client(), system.client()];
  const lines = clients.map((client) => recordEvents(client.subscribe(CODE, { return: 'group', group: 'g' })));
  await system.settle();
  const rest = async (index: number): Promise<void> => {
    if (index === clients.length) send(source, 0, 30);
    else await whileDisconnected(system, clients[index] as Client, () => rest(index + 1));
  };
  await rest(0);
  const told = lines.map(([gap]) => Number(/gap (\d+)/.exec(gap ?? '')?.[1]));
  assert.deepEqual([told.reduce((sum, count) => sum + count, 0), lines.flat().length], [30, 3], `${lines}`);
});

test('a rate-limited value is delivered once after a reconnect, for every keep mode', async () => {
  for (const keep of ['none', 'last', 'lastPerKey', { ring: 1 }, { ring: 10 }]) {
    const { system, source } = await serve({ keep });
    const client = system.client();
    const starts = [{}, {}, { start: 'live' as const }];
    const subscriptions = starts.map((start) =>
      recordEvents(client.subscribe(CODE, { return: 'latest', rate: 1, ...start })),
    );
    await system.settle();
    for (const text of ['a1', 'a2', 'b1']) source.respond(text[1]!, { key: text[0]! });
    await system.advance(100);
    for (const lines of subscriptions) assert.deepEqual(lines, ['a1', 'b1']);
    await whileDisconnected(system, client, () => {});
    for (const lines of subscriptions) assert.deepEqual(lines, ['a1', 'b1', 'a2'], JSON.stringify(keep));
  }
});

test('a key does not revert to an older value when the link fails right after a newer value', async () => {
  const { system, source } = await serve({ keep: { ring: 100 } });
  const client = system.client();
  const lines = recordEvents(client.subscribe(CODE, { return: 'latest', rate: 10 }));
  await system.settle();
  const send = (text: string) => source.respond(text[1]!, { key: text[0]! });
  send('a1');
  await system.advance(50);
  for (const text of ['b1', 'b2', 'a2', 'a3']) send(text);
  await system.advance(60);
  assert.deepEqual(lines, ['a1', 'b1', 'gap 0 of 0-0', 'a3']);
  await whileDisconnected(system, client, () => {});
  assert.deepEqual(lines.slice(4), ['b2']);
});

test('the gap count reflects what a custom return handler would have delivered', async () => {
  const half: ReturnHandler = {
    open: (lane) => {
      let turn = 0;
      return {
        deliver(buffer, start, end, count) {
          if (turn++ % 2 === 0) for (const member of lane.members) member.send(buffer, start, end, count);
        },
      };
    },
  };
  const { system, source } = await serve({ returnHandlers: ['broadcast', 'half'] }, { half });
  const client = system.client();
  const lines = recordEvents(client.subscribe(CODE, { return: 'half' }));
  await system.settle();
  await whileDisconnected(system, client, async () => {
    for (let count = 0; count < 6; count++) {
      source.respond('x');
      await system.settle();
    }
  });
  assert.deepEqual(lines, ['gap 3 of 1-6']);
});

test('forgets a lost session after a minute, and then reports the gap without a count', async () => {
  const { system, source } = await serve();
  const client = system.client();
  const lines = recordEvents(client.subscribe(CODE, ALARMS));
  await system.settle();
  const { core, peerTable } = system.server.dispatcher;
  const formerPeers = peerTable.former;
  const { size } = core.lines;
  await whileDisconnected(system, client, async () => {
    assert.deepEqual([formerPeers.size, core.lines.size], [1, size]);
    send(source, 2, 2);
    await system.advance(61_000);
    assert.deepEqual([formerPeers.size, core.lines.size], [0, size - 1]);
  });
  assert.deepEqual(lines, ['gap 0 of 1-4']);
});
