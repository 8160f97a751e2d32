// Some injected bugs show only with rare seeds, and a change of the protocol changes which ones. A file records where
// each search starts, which keeps the tests short. With `RECORD_SEEDS=1`, the tests update it.
import { readFileSync, renameSync, writeFileSync } from 'node:fs';
import { fileURLToPath } from 'node:url';

const FILE = fileURLToPath(new URL('../../fixtures/first-seeds.json', import.meta.url));

const recorded = () => JSON.parse(readFileSync(FILE, 'utf8')) as Record<string, number>;

function record(name: string, seed: number): void {
  const entries = Object.entries({ ...recorded(), [name]: seed }).sort(([a], [b]) => (a < b ? -1 : 1));
  // Other test processes read the file meanwhile.
  const draft = `${FILE}.${process.pid}`;
  writeFileSync(draft, `${JSON.stringify(Object.fromEntries(entries), undefined, 2)}\n`);
  renameSync(draft, FILE);
}

/** Tries up to `count` seeds, and returns the first one that `finds` accepts. */
export async function searchSeeds(
  name: string,
  count: number,
  finds: (seed: number) => Promise<boolean>,
): Promise<number | undefined> {
  const first = recorded()[name] ?? 1;
  for (let seed = first; seed < first + count; seed++) {
    if (!(await finds(seed))) continue;
    if (seed > first && process.env.RECORD_SEEDS === '1') record(name, seed);
    return seed;
  }
  return undefined;
}

/** Runs up to `count` seeds, and rejects with the error of the first one that fails. */
export async function runSeeds(name: string, count: number, run: (seed: number) => Promise<unknown>): Promise<void> {
  let failure: unknown;
  const seed = await searchSeeds(name, count, async (seed) => {
    await run(seed).catch((error) => {
      failure = error;
    });
    return failure !== undefined;
  });
  if (seed !== undefined) throw failure;
}
