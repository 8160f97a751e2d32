import { test } from 'node:test';
import { requires } from '../support/requirements.js';
import { pollNginx } from './nginx-scenario.js';

test('a minute of demand at eight times the budget never exceeds the limit of nginx', requires('nginx'), (t) =>
  pollNginx(t, 5000),
);
