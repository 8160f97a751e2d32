import { isDeepStrictEqual } from 'node:util';
import { run } from './run.js';
import { batchesOf, type Outcome, type Step } from './steps.js';

export interface Brokers {
  readonly rabbitmq: number;
  readonly trunkline: number;
  /** Whether the RabbitMQ version is 3.13. */
  readonly isCurrent: boolean;
}

export interface Comparison {
  readonly steps: readonly Step[];
  readonly expected: readonly Outcome[];
  readonly actual: readonly Outcome[];
}

/** Pauses for RabbitMQ and timeouts for Trunkline, in milliseconds. Slower runs verify a difference. */
const QUICK = { rabbitmq: 1, trunkline: 200 };
const CAREFUL = { rabbitmq: 15, trunkline: 3000 };

export const differs = ({ expected, actual }: Comparison): boolean => !isDeepStrictEqual(expected, actual);

async function compareOnce(steps: readonly Step[], brokers: Brokers, patience: typeof QUICK): Promise<Comparison> {
  const { isCurrent } = brokers;
  const expected = await run(steps, { port: brokers.rabbitmq, isCurrent, patience: patience.rabbitmq });
  const actual = await run(steps, { port: brokers.trunkline, isCurrent, patience: patience.trunkline, expected });
  return { steps, expected, actual };
}

/**
 * Runs a sequence on both brokers. RabbitMQ's queues and channels are concurrent processes, so a sequence can have
 * several valid outcomes. A difference therefore counts only if it occurs in three runs.
 */
export async function compare(steps: readonly Step[], brokers: Brokers): Promise<Comparison> {
  let comparison = await compareOnce(steps, brokers, QUICK);
  for (let retry = 0; retry < 2 && differs(comparison); retry++)
    comparison = await compareOnce(steps, brokers, CAREFUL);
  return comparison;
}

/** Removes steps from a sequence for as long as the brokers still differ, or until the time is up. */
export async function minimise(found: Comparison, brokers: Brokers, timeoutMs = 60_000): Promise<Comparison> {
  const deadline = performance.now() + timeoutMs;
  const cut = (comparison: Comparison) => ({
    ...comparison,
    steps: batchesOf(comparison.steps).slice(0, comparison.actual.length).flat(),
  });
  let best = cut(found);
  for (let size = Math.ceil(best.steps.length / 4); size >= 1; size = Math.floor(size / 2)) {
    for (let at = best.steps.length - size; at > -size && performance.now() < deadline; at -= size) {
      const steps = best.steps.filter((_, index) => index < at || index >= at + size);
      if (steps.length === best.steps.length) continue;
      const attempt = await compareOnce(steps, brokers, QUICK);
      if (differs(attempt)) best = cut(attempt);
    }
  }
  const verified = await compare(best.steps, brokers);
  return cut(differs(verified) ? verified : found);
}

/** Describes a difference: the steps that lead to it, and what each broker did after the last step. */
export function report({ steps, expected, actual }: Comparison): string {
  const last = actual.length - 1;
  const indented = (lines: readonly string[] = []) => lines.map((line) => `  ${line}`);
  const shown = batchesOf(steps).slice(0, actual.length).flat();
  return [
    ...indented(shown.map((step) => JSON.stringify(step))),
    'RabbitMQ:',
    ...indented(expected[last]),
    'Trunkline:',
    ...indented(actual[last]),
  ].join('\n');
}
