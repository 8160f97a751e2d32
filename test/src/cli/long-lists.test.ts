import { test } from 'node:test';
import { requires } from '../support/requirements.js';
import { listThroughPipes } from './long-lists.js';

test(
  '2,500 rows pass through a pipe completely, and a closed pipe is not an error',
  requires('bash', 'coreutils'),
  (t) => listThroughPipes(t, 2500),
);
