import { test } from 'node:test';
import { assertTables } from './agreement.js';
import { EVENTS, isPolled, type TableKind, tableKinds } from './simulation.js';
import { FAULTS } from './upstream.js';

const SEEDS = 300;

const OF_PAGES = ['rows that slipped between pages', 'status 304'];
const BESIDE_RANGES = FAULTS.filter((fault) => fault !== 'status 206');
const OF_KINDS: Record<TableKind, readonly string[]> = {
  list: [...FAULTS, 'status 304'],
  'Link header': [...FAULTS, ...OF_PAGES],
  offset: [...BESIDE_RANGES, ...OF_PAGES],
  cursor: [...BESIDE_RANGES, ...OF_PAGES],
  'event stream': [...FAULTS, 'unreadable messages'],
  'resumed event stream': [...FAULTS, 'unreadable messages', 'resumed connections'],
  lines: [...FAULTS, 'unreadable messages'],
  WebSocket: ['status 503', 'no answer', 'unreadable messages'],
  command: [],
};

for (const kind of tableKinds) {
  const ofFeeds = isPolled(kind) ? [] : ['reconnections', 'interrupted snapshots'];
  const situations = ['live tables compared', 'rows removed', ...EVENTS, ...ofFeeds, ...OF_KINDS[kind]];
  test(`a table equals its upstream for ${SEEDS} seeds: ${kind}`, () => assertTables(kind, SEEDS, situations));
}
