import { test } from 'node:test';
import { callManyCodes } from './many-codes.js';

test('requests for 100,000 codes of one range add no series', (t) => callManyCodes(t, 100_000));
