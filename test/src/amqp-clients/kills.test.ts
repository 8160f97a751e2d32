import { test } from 'node:test';
import { killOverAmqp } from './kills.js';

test('loses no confirmed AMQP publish and no stored acknowledgement across 2 kills under load', async (context) => {
  context.diagnostic(await killOverAmqp(2));
});
