import { test } from 'node:test';
import { requires } from '../support/requirements.js';
import { checkRestart } from './console-restart.js';

test('after two minutes of watching and a restart, the console shows current figures', requires('chromium'), (t) =>
  checkRestart(t, 120, 20_000),
);
