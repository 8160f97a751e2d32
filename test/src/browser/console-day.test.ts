import { test } from 'node:test';
import { requires } from '../support/requirements.js';
import { assertSteadyPage } from './console-day.js';

test('the console does not leak memory over three simulated minutes', requires('chromium'), (t) =>
  assertSteadyPage(t, 180),
);
