import { test } from 'node:test';
import { requires } from '../../support/requirements.js';
import { floodRings, LIMIT } from './ring-load.js';

test('rings that have filled the memory refuse no new stream', requires('linux'), (t) =>
  floodRings(t, { streams: 300, size: 16_384, total: LIMIT, openEvery: LIMIT / 16 }),
);
