import { test } from 'node:test';
import { ALL_CASES, assertSeedsPass } from './run-seeds.js';

test('ordered queues keep their promises in 1,000 seeds', () =>
  assertSeedsPass(
    Array.from({ length: 1000 }, (_, index) => index + 1),
    ALL_CASES,
    20,
  ));
