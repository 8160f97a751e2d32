// Compares the SQLite store with the model for a new seed on every run. To repeat a failure, set STORE_SEED to the seed
// in the test's output.
import { randomInt } from 'node:crypto';
import { agreesWithModel } from './contract.js';
import { sqlite } from './implementations.js';

agreesWithModel(sqlite, { seed: randomInt(2 ** 31), runs: 300 });
