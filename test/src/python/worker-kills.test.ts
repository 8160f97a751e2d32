import { test } from 'node:test';
import { requires } from '../support/requirements.js';
import { consumeThroughKills } from './worker-kills.js';

test('a blocking Python worker loses no message when the dispatcher is killed', requires('python-tools'), (t) =>
  consumeThroughKills(t, 1, 1),
);
