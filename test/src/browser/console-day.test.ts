import { test } from 'node:test';
import { requires } from '../support/requirements.js';
import { assertSteadyPage } from './console-day.js';

test('the console holds as much after half an hour as at the beginning', requires('chromium'), (t) =>
  assertSteadyPage(t, 1800),
);
