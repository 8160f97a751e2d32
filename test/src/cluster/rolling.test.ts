import { test } from 'node:test';
import { NatsServer } from '../support/nats-server.js';
import { requires } from '../support/requirements.js';
import { rollOver } from './rolling.js';

test('a rolling restart and reload repeat no request and report every loss', requires('nats-server'), async () => {
  await rollOver(await NatsServer.start(), ['a', 'b'], 1, false);
});
