// `npm run fuzz -- [--seconds N] [--seed S]` runs all fuzzers in rotation. A failure prints the seed that reproduces
// it.
import { parseArgs } from 'node:util';
import { seededRandom } from './random.js';

/** Number of rounds that one fuzzer runs per seed. */
const ROUNDS = 200;

function options(): { seconds: number; seed: number } | undefined {
  try {
    const { values } = parseArgs({ options: { seconds: { type: 'string' }, seed: { type: 'string' } } });
    const seconds = Number(values.seconds ?? 10);
    const seed = Number(values.seed ?? Math.floor(Math.random() * 2 ** 32));
    return seconds > 0 && Number.isInteger(seed) && seed >= 0 && seed < 2 ** 32 ? { seconds, seed } : undefined;
  } catch {
    return undefined; // Unknown option.
  }
}

const given = options();
if (given === undefined) {
  console.error('usage: npm run fuzz -- [--seconds N] [--seed S], where N > 0 and S is an unsigned 32-bit integer');
  process.exit(2);
}

// The fuzzers load the whole dispatcher, which a usage error need not wait for.
const { fuzzers } = await import('./fuzzers.js');
const { seconds, seed: firstSeed } = given;
const until = performance.now() + seconds * 1000;
let rounds = 0;
let seed = firstSeed;
console.log(`seed ${firstSeed}, ${seconds} s: ${Object.keys(fuzzers).join(', ')}`);
for (; rounds === 0 || performance.now() < until; seed = (seed + 1) % 2 ** 32) {
  for (const [name, fuzz] of Object.entries(fuzzers)) {
    try {
      await fuzz(seededRandom(seed), ROUNDS);
    } catch (error) {
      console.error(`${name} failed after ${rounds} rounds; replay with --seed ${seed}`);
      console.error(error);
      process.exit(1);
    }
    rounds += ROUNDS;
  }
}
console.log(`${rounds} rounds, next seed ${seed}`);
