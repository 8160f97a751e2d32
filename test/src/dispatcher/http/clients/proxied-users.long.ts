import { test } from 'node:test';
import { requires } from '../../../support/requirements.js';
import { assertUsersStayApart } from './proxied-users.js';

test('10,000 requests behind nginx each get the permissions and answers of their own user', requires('nginx'), (t) =>
  assertUsersStayApart(t, 10_000),
);
