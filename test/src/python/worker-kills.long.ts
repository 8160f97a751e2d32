import { test } from 'node:test';
import { requires } from '../support/requirements.js';
import { consumeThroughKills } from './worker-kills.js';

test('a blocking Python worker loses no message through 20 kills and a job of 30 s', requires('python-tools'), (t) =>
  consumeThroughKills(t, 20, 30),
);
