import { test } from 'node:test';
import { fuzzAmqp } from './amqp.js';
import { seededRandom } from './random.js';

test('mutated AMQP conversations cause no internal error and do not affect other clients', () =>
  fuzzAmqp(seededRandom(1), 1500));
