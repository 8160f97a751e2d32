import assert from 'node:assert/strict';
import { test } from 'node:test';
import { push } from '@trunkline/publisher/core';
import { record } from '../../support/memory-system.js';
import { authorizer, INBOX, NEWS, places, RED, REPORT, services, unprotected } from './desk.js';

const [, [, start]] = places;

const messagesIn = (lines: string[]) => lines.filter((line) => !/^(end|error|live|stale|disconnected)/.test(line));

for (const [what, outdated] of [
  ['no authorizer', [authorizer, ...unprotected]],
  ['another scope', [{ ...authorizer, params: { type: 'object' } }, ...services.slice(1)]],
] as const) {
  test(`a node whose file has ${what} serves nothing, whichever node owns the stream`, async () => {
    for (const current of ['owner', 'dispatcher'] as const) {
      const desk = await start([...outdated]);
      desk.provider().provide(authorizer.code, ({ params, respond }) => void respond(!('team' in (params as object))));
      const backend = desk.serveData();
      // The providers of this harness connect to the owner, and so can a client.
      const atOutdated = current === 'owner' ? desk.client('eve') : desk.clientAtOwner('eve');
      const open = () => [NEWS, INBOX].map((code) => record(atOutdated.subscribe(code, RED)));
      const before = open();
      await desk.advance();
      assert.deepEqual(before, [['live'], ['live']]);
      desk.reloadOne(current, services);
      await desk.advance();
      const after = open();
      await desk.advance(5000);
      await desk.write('secret');
      push(backend, INBOX, 'secret', RED).catch(() => {});
      await desk.advance();
      assert.deepEqual(messagesIn([...before, ...after].flat()), []);
      assert.deepEqual(
        after.map((lines) => lines.includes('end NOT_PROVIDED')),
        [true, true],
      );
    }
  });
}

test("an owner refuses a node's request without the declaration, before that node has read its lease", async () => {
  const desk = await start();
  desk.serveData();
  desk.server.dispatcher.registry.gates.setDisputes = () => {};
  desk.reloadOne('dispatcher', [authorizer, ...unprotected]);
  const lines = record(desk.client('eve').subscribe(NEWS, RED));
  await desk.advance(5000);
  await desk.write('secret');
  assert.deepEqual([messagesIn(lines), desk.runs.news], [[], 0]);
  assert.ok(desk.server.owner.registry.service(NEWS)!.totals.refused > 0);
});

test('a reload with an outdated file does not admit the requests that wait for the authorizer', async () => {
  const desk = await start();
  desk.serveData();
  const answer = desk.client('eve').request(REPORT, RED);
  assert.equal(await desk.outcome(answer), 'waiting');
  const { totals } = desk.server.dispatcher.registry.service(REPORT)!;
  desk.reloadOne('dispatcher', [authorizer, ...unprotected]);
  assert.deepEqual([totals.refused, totals.opened + totals.shared], [1, 0]);
  assert.equal(await desk.outcome(answer), 'NOT_PROVIDED');
});

test('a node without the authorizer stays closed after the other node has left, until it is reloaded', async () => {
  const desk = await start([authorizer, ...unprotected]);
  desk.reloadOne('owner', services);
  await desk.advance();
  const { gates } = desk.server.dispatcher.registry;
  const stopped = desk.server.owner.stop();
  await desk.advance(60_000);
  await stopped;
  assert.match(gates.refusalOf(NEWS)!.message, /differs at node owner/);
  desk.reloadOne('dispatcher', [authorizer, ...unprotected]);
  assert.equal(gates.refusalOf(NEWS), undefined);
});
