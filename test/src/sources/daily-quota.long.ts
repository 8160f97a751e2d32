import assert from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { NatsServer } from '../support/nats-server.js';
import { requires } from '../support/requirements.js';
import { Dice } from '../support/simulated-runtime.js';
import { DailyQuota, DISRUPTIONS } from './quota-scenario.js';

async function disruptAtRandom(t: TestContext, nats?: NatsServer): Promise<void> {
  const seed = Number(process.env.SEED ?? Date.now() % 1_000_000);
  t.diagnostic(`SEED=${seed}`);
  const dice = new Dice(seed);
  const quota = await DailyQuota.start(t);
  const systems = await Promise.all((nats ? ['a', 'b'] : ['a']).map((node) => quota.add(node, nats)));
  await quota.demand(systems[0]!, 1);
  for (let round = 0; round < 30; round++) {
    const [system, other] = systems.reverse();
    await quota.demand(system!, 1, async () => {
      // Most delays are short, so that they end between a reservation and its request.
      await sleep(500 * dice.next() ** 3);
      const how = DISRUPTIONS[Math.floor(dice.next() * DISRUPTIONS.length)]!;
      await quota.disrupt(system!, how, other && (() => quota.demand(other, 1)));
    });
    await quota.demand(system!, 1);
  }
  await Promise.all(systems.map(({ dispatcher }) => dispatcher.kill()));
  await systems[0]!.startDispatcher();
  await quota.demand(systems[0]!, 21);
  t.diagnostic(`requests per source: ${quota.counts}`);
  assert.ok(quota.counts.every((count) => count > 0));
}

test('a daily quota holds through 30 restarts, kills and reloads', (t) => disruptAtRandom(t));

test('a daily quota holds through takeovers and a crash of all nodes', requires('nats-server'), async (t) => {
  await using nats = await NatsServer.start();
  await disruptAtRandom(t, nats);
});
