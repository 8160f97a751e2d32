import { test } from 'node:test';
import { NATS_RELEASES, NatsServer } from '../support/nats-server.js';
import { requires } from '../support/requirements.js';
import { rollOver } from './rolling.js';

const ROUNDS = 3;

for (const { name, requirement, host } of NATS_RELEASES) {
  for (const direct of [false, true]) {
    const links = direct ? 'direct links' : 'links through NATS';
    test(`${name}: rolling restarts and reloads of three nodes with ${links}`, requires(requirement), async (t) => {
      const requests = await rollOver(await NatsServer.start('', undefined, host), ['a', 'b', 'c'], ROUNDS, direct);
      t.diagnostic(`${requests} requests`);
    });
  }
}
