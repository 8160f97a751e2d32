// Runs a scenario on two builds that take turns, for `--against`.
import { AsyncLocalStorage } from 'node:async_hooks';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';

/** The name under which the other build appears in the results. */
export const BASE = 'base';

const OWN = fileURLToPath(new URL('../..', import.meta.url));
const running = new AsyncLocalStorage();

/** Returns the root of the checkout that the calling scenario measures, or undefined unless builds are compared. */
export const comparedCheckout = () => running.getStore()?.root;
export const checkout = () => comparedCheckout() ?? OWN;
export const cliProgram = () => join(checkout(), 'cli/bin/trunkline.js');

/** Lets the other build run until its own next turn. Call this before each window, while the caller has no load. */
export const turn = async () => running.getStore()?.pass();

/**
 * Calls `run` for this checkout and for another. Only one of the calls proceeds at a time, while the processes of the
 * other stay idle, so a change in the machine's speed affects both builds alike. Returns both settled results,
 * that of this checkout first.
 */
export function inTurns(otherRoot, run, isOtherFirst) {
  let wake;
  let isAlone = false;
  const pass = () =>
    new Promise((resolve) => {
      const other = wake;
      wake = resolve;
      if (isAlone) resolve();
      else other?.();
    });
  const start = async (root, begin) => {
    await begin;
    try {
      return await running.run({ root, pass }, run);
    } finally {
      isAlone = true;
      wake();
    }
  };
  const second = start(isOtherFirst ? OWN : otherRoot, pass());
  const first = start(isOtherFirst ? otherRoot : OWN);
  return Promise.allSettled(isOtherFirst ? [second, first] : [first, second]);
}

/** Returns the rows of this checkout, with the other build's results in place of all baselines. */
export function compared(rows, otherRows) {
  return rows.map((row) => {
    const other = otherRows.find(({ name }) => name === row.name)?.results.trunkline ?? [];
    return { ...row, results: { trunkline: row.results.trunkline, [BASE]: other } };
  });
}

/** Appends the rounds of a second comparison to those of the first. Each round keeps its partner. */
export function joined(rows, laterRows) {
  return rows.map((row) => {
    const later = laterRows.find(({ name }) => name === row.name)?.results ?? {};
    const roundsOf = (system) => [
      ...row.results.trunkline.map((_, round) => row.results[system][round]),
      ...(later[system] ?? []),
    ];
    return { ...row, results: { trunkline: roundsOf('trunkline'), [BASE]: roundsOf(BASE) } };
  });
}
