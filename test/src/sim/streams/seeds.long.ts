import { test } from 'node:test';
import { TOPOLOGIES } from '../tiers.js';
import { assertAgreement } from './agreement.js';
import { FIRST_DECLARED_SEED, FIRST_PAGE_SEED, FIRST_STANDBY_SEED, STYLES, TROUBLES } from './scenario.js';

test('2,200 seeds agree with the model of streams', () =>
  assertAgreement(2200, {
    ...Object.fromEntries(Object.keys(TOPOLOGIES).map((name) => [`topology: ${name}`, 200])),
    ...Object.fromEntries(STYLES.map((style) => [`providers: ${style}`, 400])),
    ...Object.fromEntries(TROUBLES.map((trouble) => [trouble, 100])),
    'calls answered': 30_000,
    'whole answers': 6000,
    'errors in answers': 800,
    'gaps in answers': 400,
    'tables compared': 4000,
    'tables compared after a role change': 20,
    'fresh snapshots compared': 2800,
    'live tables checked after a step': 300_000,
    'responses dropped from tables': 1000,
    'responses dropped from answers': 30,
    'gaps that lost changes': 300,
    'slow loads': 300,
    'hung loads': 50,
    'callers of a hung call': 1500,
    'stale without a working provider': 30_000,
    'tombstones under a role filter': 20_000,
    'visitors served': 2800,
  }));

test('500 seeds with deltas and slow links agree with the model of streams', () =>
  assertAgreement(500, { 'nodes with deltas': 300, 'relays with deltas': 100, 'slow links': 400 }, FIRST_PAGE_SEED));

test('2,000 seeds with provideTable agree with the model of streams', () =>
  assertAgreement(
    2000,
    {
      'live tables checked after a step': 100_000,
      'replacements of a live table': 8000,
      'tables watched during replacements': 2000,
      'changes during a load': 2000,
      'slow loads': 600,
      'exceptions of table handlers': 200,
    },
    FIRST_DECLARED_SEED,
  ));

test('200 seeds with failoverAfter agree with the model of streams', () =>
  assertAgreement(200, { 'source outage': 100 }, FIRST_STANDBY_SEED));
