import { test } from 'node:test';
import { requires } from '../support/requirements.js';
import { listThroughPipes } from './long-lists.js';

test(
  '20,000 rows pass through a pipe completely, and a closed pipe is not an error',
  requires('bash', 'coreutils'),
  (t) => listThroughPipes(t, 20_000),
);
