// Needs an idle machine, because the page must keep up with a stream.
import { test } from 'node:test';
import { requires } from '../support/requirements.js';
import { assertKeepsUp } from './react-load.js';

test('a table of 5,000 memoized rows keeps up with 2,000 updates a second for a minute', requires('chromium'), (t) =>
  assertKeepsUp(t, 5000, 60),
);
