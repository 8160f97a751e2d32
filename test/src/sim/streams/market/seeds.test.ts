import { test } from 'node:test';
import { TOPOLOGIES } from '../../tiers.js';
import { assertAgreement } from '../agreement.js';
import { FIRST_MARKET_SEED } from '../scenario.js';
import { SHAPES } from './scenario.js';

test('10 seeds with interrupted trades and frozen quotes agree with the model of streams', () =>
  assertAgreement(
    10,
    {
      ...Object.fromEntries(Object.keys(TOPOLOGIES).map((name) => [`topology: ${name}`, 1])),
      ...Object.fromEntries(SHAPES.map((shape) => [`quotes: ${shape}`, 1])),
      'holes at connected subscribers': 10,
      'holes at resuming subscribers': 5,
      'holes at late subscribers': 6,
      'holes before the first event': 3,
      'readers of trades that an edge retains as a state': 5,
      'gaps matched to a cause': 15,
      'snapshots of events that must be whole': 20,
      'returns to a frozen provider': 30,
      'outdated quotes that are not live': 800,
      'recoveries from a frozen feed': 10,
      'recoveries from the fault of one feed': 3,
    },
    // The first ten consecutive seeds with every topology and shape.
    FIRST_MARKET_SEED + 9,
  ));
