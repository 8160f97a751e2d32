import { test } from 'node:test';
import { assertFlatHeap } from './heap-growth-scenario.js';

test('100,000 subscriptions with ever new params leave the heap as it was (F13)', () => assertFlatHeap(100_000));
