import { test } from 'node:test';
import { requires } from '../../support/requirements.js';
import { floodRings, LIMIT } from './ring-load.js';

for (const { streams, size, times, opened } of [
  { streams: 300, size: 5000, times: 10, opened: 320 },
  { streams: 300, size: 5000, times: 10, opened: 1 },
  { streams: 300, size: 65_536, times: 10, opened: 20 },
  { streams: 300, size: 500, times: 2, opened: 4 },
  { streams: 300, size: 100, times: 1, opened: 4 },
  { streams: 10_000, size: 2000, times: 2, opened: 64 },
]) {
  const total = times * LIMIT;
  const title = `${streams} rings take ${total / 2 ** 20} MiB in messages of ${size} bytes, with a new stream every ${total / opened / 2 ** 20} MiB`;
  test(title, requires('linux'), (t) => floodRings(t, { streams, size, total, openEvery: total / opened }));
}
