import assert from 'node:assert/strict';
import { test } from 'node:test';
import { startPages } from './pages.js';

/** Opens a page with one small row, which changes every second unless the table is quiet. */
async function start(isQuiet: boolean) {
  const world = await startPages({ keep: 'lastPerKey' });
  const { client, link } = await world.page();
  const table = client.table(1);
  await world.system.advance(200);
  world.respond(0, { key: 'score' });
  const network = { delay: 0 };
  const inTransit: { at: number; batch: Uint8Array }[] = [];
  const send = link.send.bind(link);
  link.send = (batch) => {
    if (network.delay === 0 && inTransit.length === 0) send(batch);
    else inTransit.push({ at: world.core.now(), batch: batch.slice() });
  };
  const run = async (seconds: number) => {
    for (let second = 0; second < seconds; second++) {
      if (!isQuiet) world.respond(second, { key: 'score' });
      while (inTransit[0] && inTransit[0].at + network.delay <= world.core.now()) send(inTransit.shift()!.batch);
      await world.system.advance(1000);
    }
    return table.status;
  };
  assert.equal(await run(5), 'live');
  return { client, network, run };
}

for (const isQuiet of [false, true]) {
  const name = isQuiet ? 'a quiet table' : 'a table with small updates';

  test(`${name} is stale for as long as its link is delayed`, async () => {
    const { network, run } = await start(isQuiet);
    network.delay = 7000;
    assert.equal(await run(12), 'stale');
    assert.equal(await run(700), 'stale');
    network.delay = 0;
    assert.equal(await run(8), 'live');
  });

  test(`${name} is live again after the clocks have moved an hour apart`, async () => {
    const { client, network, run } = await start(isQuiet);
    const { session } = client.connection;
    const transit = session!.transit!;
    const arrived = transit.arrived.bind(transit);
    for (const offset of [-3_600_000, 3_600_000]) {
      transit.arrived = (sentAt, now) => arrived((sentAt + offset) >>> 0, now);
      assert.equal(await run(8), 'live');
    }
    assert.equal(client.connection.session, session);
    network.delay = 7000;
    assert.equal(await run(12), 'stale');
  });
}

test('the link of an event stream is not taken for an upload, which would be sent data without confirmation', async () => {
  const world = await startPages({ keep: 'last' });
  const { client, link } = await world.page();
  client.subscribe(1, { return: 'latest' }, () => {});
  await world.system.advance(200);
  link.peer!.pause();
  Object.assign(link, { partSilence: () => 0, http: { linger: 0, isCall: false } });
  for (let second = 0; second < 20; second++) {
    world.respond('x'.repeat(100_000));
    await world.system.advance(1000);
  }
  const { sent } = world.system.server.sessions.find(({ paced }) => paced !== undefined)!.paced!;
  assert.equal(Math.floor(sent / 100_000), 1);
});
