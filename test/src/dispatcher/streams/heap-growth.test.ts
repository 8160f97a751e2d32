import { test } from 'node:test';
import { assertFlatHeap } from './heap-growth-scenario.js';

test('the heap does not grow over 20,000 subscriptions with unique params (F13)', () => assertFlatHeap(20_000));
