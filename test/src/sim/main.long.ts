import { test } from 'node:test';
import { assertSameAlone } from './command.js';

test('a queue or AMQP seed gives the same result alone and after other seeds in one process', async () => {
  for (const seed of [6, 12, 13]) await assertSameAlone(seed);
});
