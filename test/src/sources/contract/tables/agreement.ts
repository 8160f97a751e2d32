import assert from 'node:assert/strict';
import { simulateTable, type TableKind } from './simulation.js';

/** Runs seeds 1 to `count` of one kind, and checks that they reach each of the situations. A failure has its trace. */
export async function assertTables(kind: TableKind, count: number, situations: readonly string[]): Promise<void> {
  const reached = new Set<string>();
  for (let seed = 1; seed <= count; seed++) {
    const { failure, coverage } = await simulateTable(kind, seed);
    if (failure !== undefined) {
      const trace: string[] = [];
      await simulateTable(kind, seed, {}, (line) => trace.push(line));
      assert.fail(
        `seed ${seed}: ${failure instanceof Error ? failure.stack : failure}\n${trace.slice(-200).join('\n')}`,
      );
    }
    for (const situation of coverage!.keys()) reached.add(situation);
  }
  const missed = situations.filter((situation) => !reached.has(situation));
  assert.deepEqual(missed, [], 'no seed has reached these situations');
}
