import { test } from 'node:test';
import { requires } from '../support/requirements.js';
import { assertWholeList } from './piped-output-scenario.js';

test('a list of 20,000 streams through a pipe is whole (F101)', requires('sh', 'coreutils'), (t) =>
  assertWholeList(t, 20_000),
);
