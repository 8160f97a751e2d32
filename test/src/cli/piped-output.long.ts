import { test } from 'node:test';
import { assertWholeList } from './piped-output-scenario.js';

test('a list of 20,000 streams through a pipe is whole (F101)', (t) => assertWholeList(t, 20_000));
