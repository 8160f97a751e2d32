import assert from 'node:assert/strict';
import { test } from 'node:test';
import { payload, Type } from '@trunkline/proto/internal';
import { push } from '@trunkline/publisher/core';
import { command } from '@trunkline/subscriber/core';
import { nothing } from '../../support/memory-dispatcher.js';
import { record } from '../../support/memory-system.js';
import {
  authorizer,
  type Desk,
  INBOX,
  MEMBER,
  NEWS,
  places,
  RED,
  REPLY,
  REPORT,
  services,
  TICKETS,
  unprotected,
} from './desk.js';

for (const [where, start] of places) {
  const serving = async (list?: object[]) => {
    const desk = await start(list);
    const [decider, backend] = [desk.serveAuthorizer(), desk.serveData()];
    await desk.advance();
    return { desk, decider, backend };
  };
  const tableOf = (desk: Desk, user: string) => {
    const table = desk.client(user).table(TICKETS, RED.params);
    table.on('error', () => {});
    return table;
  };

  test(`a team shares one stream, and a removed member loses it until being added again, ${where}`, async () => {
    const { desk } = await serving();
    const [ada, bob, eve] = ['ada', 'bob', 'eve'].map((user) => tableOf(desk, user));
    await desk.advance();
    assert.deepEqual([ada!.size, bob!.size, eve!.size, eve!.error?.code], [1, 1, 0, 'FORBIDDEN']);
    await desk.setMember('bob red', false);
    await desk.write('later');
    assert.deepEqual([ada!.size, bob!.size, bob!.error?.code], [2, 0, 'FORBIDDEN']);
    desk.members.add('bob red');
    const again = tableOf(desk, 'bob');
    await desk.advance();
    assert.deepEqual([again.size, again.status, desk.runs.tickets], [2, 'live', 1]);
  });

  test(`history, pushed events and cached answers are behind the gate, ${where}`, async () => {
    const { desk, backend } = await serving();
    const ada = desk.client('ada');
    const own = [NEWS, INBOX].map((code) => record(ada.subscribe(code, RED)));
    assert.equal(await desk.outcome(ada.request(REPORT, RED)), 'report 1');
    await desk.write('news');
    void push(backend, INBOX, 'mail', RED);
    assert.equal(await desk.outcome(desk.client('bob').request(REPORT, RED)), 'report 1');
    assert.deepEqual(own, [
      ['live', 'news'],
      ['live', 'mail'],
    ]);
    for (const user of ['eve', '']) {
      const client = desk.client(user);
      const lines = [NEWS, INBOX].map((code) => record(client.subscribe(code, RED)));
      assert.equal(await desk.outcome(client.request(REPORT, RED)), 'FORBIDDEN');
      assert.deepEqual(
        lines.flat().filter((line) => !line.endsWith('FORBIDDEN')),
        [],
      );
    }
    assert.equal(await desk.outcome(ada.request(REPORT)), 'PARAMS_INVALID');
  });

  test(`subscriptions pause while the authorizer is down, and only those of members resume, ${where}`, async () => {
    const { desk, decider } = await serving();
    const [ada, bob] = ['ada', 'bob'].map((user) => record(desk.client(user).subscribe(NEWS, RED)));
    const table = tableOf(desk, 'ada');
    await desk.advance();
    await desk.write('one');
    void decider.close();
    await desk.advance();
    desk.members.delete('bob red');
    await desk.write('two');
    const call = desk.client('ada').request(REPORT, RED);
    assert.equal(await desk.outcome(call, 1500), 'waiting');
    assert.deepEqual([table.size, table.status], [2, 'stale']);
    assert.match(table.reason, /the authorizer member/);
    desk.serveAuthorizer();
    assert.equal(await desk.outcome(call, 1000), 'report 1');
    assert.deepEqual(ada, ['live', 'one', 'disconnected', 'live', 'two']);
    assert.deepEqual(
      bob!.filter((line) => !line.endsWith('FORBIDDEN')),
      ['live', 'one', 'disconnected'],
    );
    assert.deepEqual([table.size, table.status, desk.runs.news, desk.runs.tickets], [3, 'live', 1, 1]);
  });

  test(`a restarted authorizer opens nothing with the answer of its earlier run, ${where}`, async () => {
    const { desk, decider } = await serving();
    const lines = record(desk.client('ada').subscribe(NEWS, RED));
    await desk.advance();
    void decider.close();
    const runs: { live(): void; stale(reason: string): void; respond(body: boolean): unknown }[] = [];
    desk.provider().provide(MEMBER, (stream) => {
      runs.push(stream);
      stream.live();
    });
    await desk.advance(1000);
    runs[0]!.stale('connecting');
    runs[0]!.live();
    await desk.advance(10_000);
    await desk.write('one');
    assert.deepEqual(lines, ['live', 'disconnected']);
    runs[0]!.respond(true);
    await desk.advance();
    assert.deepEqual(lines, ['live', 'disconnected', 'live', 'one']);
  });

  for (const [what, handler, expected] of [
    [
      'ends',
      (stream: { respond(body: boolean, options: object): unknown }) => void stream.respond(true, { final: true }),
      'REFUSED',
    ],
    [
      'sends no boolean',
      (stream: { respond(body: object): unknown }) => void stream.respond({ allowed: true }),
      'REFUSED',
    ],
    ['throws', () => Promise.reject(new Error('the database is down')), 'HANDLER_FAILED'],
    [
      'returns the result of respond(false)',
      (stream: { respond(body: boolean): unknown }) => stream.respond(false),
      'FORBIDDEN',
    ],
  ] as const) {
    test(`an authorizer that ${what} opens nothing, ${where}`, async () => {
      const desk = await start();
      desk.serveData();
      const provider = desk.provider();
      provider.on('error', () => {});
      provider.provide(MEMBER, handler as never);
      assert.equal(await desk.outcome(desk.client('ada').request(REPORT, RED), 3000), expected);
      assert.equal(desk.runs.report, 0);
    });
  }

  test(`a denial discards the backlog of a slow reader, also after its stream has ended, ${where}`, async () => {
    for (const hasEnded of [false, true]) {
      const desk = await start();
      desk.serveAuthorizer();
      const backend = await desk.server.providerPeer({}, 'backend');
      backend.offer(NEWS);
      const bob = await desk.server.peer({}, 'bob');
      bob.request(NEWS, 1, RED);
      await desk.advance();
      const [request] = backend.take('REQUEST');
      backend.answer(request!);
      await desk.advance();
      bob.request(NEWS, 2, RED);
      await desk.advance();
      // The second request moves to a subscription of its own.
      bob.session.send({ type: Type.FLOW }, payload.flow.encode({ request: 2, room: 0, held: 0, open: false }));
      bob.consuming = false;
      for (let count = 0; bob.take('RESPONSE').length > 0 || count === 0; count++) {
        backend.respond(request!, 'x'.repeat(100_000));
        await desk.advance(1);
      }
      backend.respond(request!, 'secret');
      if (hasEnded) backend.end(request!);
      await desk.advance(10);
      await desk.setMember('bob red', false);
      bob.resume();
      bob.session.send({ type: Type.FLOW }, payload.flow.encode({ request: 2, room: 0, held: 0, open: true }));
      await desk.advance();
      assert.equal(bob.take('RESPONSE').length, 0);
      assert.deepEqual(
        bob.take('END').map(({ fields }) => fields.code),
        ['FORBIDDEN', 'FORBIDDEN'],
      );
    }
  });

  test(`a started command gets its answer, but a removed member no kept outcome, ${where}`, async () => {
    const { desk } = await serving();
    const { promise, resolve } = Promise.withResolvers<string>();
    desk.provider(true).provideCall(REPLY, () => promise);
    const bob = desk.client('bob');
    const leave = () => command(bob, REPLY, { ...RED, execution: 'leave' });
    const first = leave();
    assert.equal(await desk.outcome(first), 'waiting');
    await desk.setMember('bob red', false);
    resolve('left');
    assert.equal(await desk.outcome(first), 'left');
    assert.equal(await desk.outcome(leave()), 'OUTCOME_UNKNOWN');
    assert.equal(await desk.outcome(command(bob, REPLY, RED)), 'FORBIDDEN');
  });

  test(`a command that waits for a decision or a provider never starts after maxWait or a denial, ${where}`, async () => {
    const desk = await start();
    const ada = desk.client('ada');
    const undecided = command(ada, REPLY, RED);
    assert.equal(await desk.outcome(undecided, 3000), 'waiting');
    const late = command(ada, REPLY, RED);
    late.catch(() => {});
    assert.equal(await desk.outcome(undecided, 2500), 'NOT_PROVIDED');
    desk.serveAuthorizer();
    assert.equal(await desk.outcome(late, 3000), 'NOT_PROVIDED');
    const denied = command(ada, REPLY, RED);
    assert.equal(await desk.outcome(denied), 'waiting');
    await desk.setMember('ada red', false);
    desk.provider(true).provideCall(REPLY, () => assert.fail('no command may start'));
    assert.equal(await desk.outcome(denied), 'FORBIDDEN');
  });

  test(`a yes is reused for 30 seconds, and then nothing remains, ${where}`, async () => {
    const { desk } = await serving();
    for (const wait of [20_000, 20_000, 45_000]) {
      assert.equal(await desk.outcome(desk.client('ada').request(REPORT, RED), wait), 'report 1');
      assert.equal(desk.runs.member, 1);
    }
    assert.deepEqual(desk.server.leftovers(), nothing);
    assert.equal(desk.server.dispatcher.registry.gates.all.size, 0);
  });

  test(`a reload that adds the authorizer applies to open subscriptions, ${where}`, async () => {
    const { desk } = await serving([authorizer, ...unprotected]);
    const [ada, eve] = [tableOf(desk, 'ada'), tableOf(desk, 'eve')];
    await desk.advance();
    assert.deepEqual([ada.size, eve.size], [1, 1]);
    desk.reload(services);
    await desk.advance(2000);
    await desk.write('later');
    assert.deepEqual([ada.size, ada.status, eve.size, eve.error?.code], [2, 'live', 0, 'FORBIDDEN']);
  });

  test(`a reload that removes the authorizer releases the waiting requests, ${where}`, async () => {
    const desk = await start();
    desk.serveData();
    const table = tableOf(desk, 'eve');
    await desk.advance();
    assert.match(JSON.stringify(desk.reload(unprotected).effects), /authorize.. no longer limits clients/);
    await desk.advance(2000);
    assert.equal(table.size, 1);
  });
}

test('waiting requests count toward the limit of their session, and can be cancelled', async () => {
  const desk = await places[0][1]();
  const ada = await desk.server.peer({}, 'ada');
  for (const request of [1, 2]) ada.request(NEWS, request, RED);
  ada.cancel(2);
  await desk.advance();
  assert.equal(desk.server.sessions[0]!.user!.subscriptions, 1);
  desk.serveAuthorizer();
  desk.serveData();
  await desk.advance();
  assert.deepEqual(
    ada.take('ACCEPTED').map(({ fields }) => fields.request),
    [1],
  );
});

test('a shutdown tells the caller of a waiting command that it has not started', async () => {
  const desk = await places[0][1]();
  const ada = await desk.server.peer({}, 'ada');
  ada.request(REPLY, 1, { ...RED, command: true, call: true, execution: 'key' });
  await desk.advance();
  const stopped = desk.server.dispatcher.stop();
  await desk.advance(10_000);
  await stopped;
  assert.deepEqual(
    ada.take('REFUSED').map(({ fields }) => [fields.code, fields.retryable]),
    [['SHUTTING_DOWN', true]],
  );
});

test('an edge is refused', async () => {
  const desk = await places[0][1]();
  const edge = await desk.server.peer({}, 'ada');
  edge.session.send({ type: Type.ROUTES });
  edge.request(NEWS, 1, RED);
  await desk.advance();
  assert.match(String(edge.take('REFUSED')[0]!.fields.message), /a relay cannot subscribe/);
});
