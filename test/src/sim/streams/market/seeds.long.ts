import { test } from 'node:test';
import { TOPOLOGIES } from '../../tiers.js';
import { assertAgreement } from '../agreement.js';
import { FIRST_MARKET_SEED } from '../scenario.js';
import { FAULTS, SHAPES } from './scenario.js';

test('500 seeds with interrupted trades and frozen quotes agree with the model of streams', () =>
  assertAgreement(
    500,
    {
      ...Object.fromEntries(Object.keys(TOPOLOGIES).map((name) => [`topology: ${name}`, 40])),
      ...Object.fromEntries(SHAPES.map((shape) => [`quotes: ${shape}`, 40])),
      ...Object.fromEntries(FAULTS.map((fault) => [fault, 100])),
      'holes at connected subscribers': 500,
      'holes at resuming subscribers': 250,
      'holes at late subscribers': 300,
      'holes before the first event': 150,
      'readers of trades that an edge retains as a state': 500,
      'gaps matched to a cause': 750,
      'snapshots of events that must be whole': 1000,
      'returns to a frozen provider': 1500,
      'outdated quotes that are not live': 40000,
      'recoveries from a frozen feed': 500,
      'recoveries from the fault of one feed': 150,
    },
    FIRST_MARKET_SEED,
  ));
