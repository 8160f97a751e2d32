import { test } from 'node:test';
import { requires } from '../support/requirements.js';
import { assertSteadyPage } from './console-day.js';

test('the console holds as much after a day as at the beginning', requires('chromium'), (t) =>
  assertSteadyPage(t, 86_400),
);
