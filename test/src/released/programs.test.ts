// Ordinary programs print the same with the current build as with the releases for which they were written.
// programs.long.ts checks the recorded output against those releases.
import { test } from 'node:test';
import { runPrograms } from './programs.js';
import { current } from './versions.js';

test('the current build runs the programs of all releases', { concurrency: 2 }, (t) => runPrograms(t, current));
