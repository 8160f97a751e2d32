import { test } from 'node:test';
import { requires } from '../support/requirements.js';
import { pollNginx } from './nginx-scenario.js';

test('subscribers and excess demand never exceed the limit of nginx, and see its outage', requires('nginx'), (t) =>
  pollNginx(t, 200),
);
