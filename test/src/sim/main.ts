import { parseArgs } from 'node:util';
import { kinds } from '../sources/contract/scenario.js';
import type { Canary } from './canaries.js';
import type { Outcome } from './simulation.js';

const USAGE = `usage: npm run sim -- --seeds N [--from S]   run N seeds, starting at S (default: 1)
       npm run sim -- --seed S [--trace]    replay one seed
       npm run sim -- --canaries            check that injected bugs are detected
With --streams, each form checks the stream guarantees against their reference model.
Its seeds from 100001 on have deltas and slow links, and those from 400001 on have events and frozen feeds.
With --kinds, each form checks values, events and tables that have no option but their kind.
With --calls, each form checks that no answer is older than its call, and that no resend repeats a run.
With --commands, each form checks that commands start at most once.
With --ordering, each form checks the order per key and the rate limit of queues.
With --source KIND, each form checks the contract of sources. KIND is one of:
  ${kinds.join(' ')}`;

function refuse(reason: string): never {
  console.error(`${reason}\n${USAGE}`);
  process.exit(2);
}

function readOptions() {
  try {
    return parseArgs({
      options: {
        seeds: { type: 'string' },
        from: { type: 'string' },
        seed: { type: 'string' },
        trace: { type: 'boolean' },
        canaries: { type: 'boolean' },
        streams: { type: 'boolean' },
        kinds: { type: 'boolean' },
        calls: { type: 'boolean' },
        commands: { type: 'boolean' },
        ordering: { type: 'boolean' },
        source: { type: 'string' },
        help: { type: 'boolean' },
      },
    }).values;
  } catch (error) {
    return refuse((error as Error).message);
  }
}

const values = readOptions();

interface Simulator {
  readonly command: string;
  simulate(seed: number, print?: (line: string) => void): Promise<Outcome>;
  readonly selected?: readonly Canary[];
}

/** Loads only the chosen simulation, because loading takes longer than a seed. */
async function chooseSimulation(): Promise<Simulator> {
  const command = 'npm run sim --';
  if (values.streams) {
    const { simulateStreams } = await import('./streams/simulation.js');
    const { streamCanaries } = await import('./streams/canaries.js');
    return { simulate: simulateStreams, command: `${command} --streams`, selected: streamCanaries };
  }
  if (values.kinds) {
    const { simulateKinds } = await import('./kinds/simulation.js');
    const { kindCanaries } = await import('./kinds/canaries.js');
    return { simulate: simulateKinds, command: `${command} --kinds`, selected: kindCanaries };
  }
  if (values.calls) {
    const { simulateCalls } = await import('./calls/simulation.js');
    const { callCanaries } = await import('./calls/canaries.js');
    return { simulate: simulateCalls, command: `${command} --calls`, selected: callCanaries };
  }
  if (values.commands) {
    const { simulateCommands } = await import('./commands/simulation.js');
    const { commandCanaries } = await import('./commands/canaries.js');
    return { simulate: simulateCommands, command: `${command} --commands`, selected: commandCanaries };
  }
  if (values.ordering) {
    const { simulateOrdering } = await import('./ordering/simulation.js');
    const { orderCanaries } = await import('./ordering/canaries.js');
    return { simulate: simulateOrdering, command: `${command} --ordering`, selected: orderCanaries };
  }
  if (values.source === undefined) return { simulate: (await import('./simulation.js')).simulate, command };
  const kind = kinds.find((each) => each === values.source) ?? refuse(`${values.source} is not a kind of source`);
  const { simulateSource } = await import('../sources/contract/simulation.js');
  const { sourceCanaries } = await import('../sources/contract/canaries.js');
  return {
    simulate: (seed, print) => simulateSource(kind, seed, { print }),
    command: `${command} --source ${kind}`,
    selected: sourceCanaries.filter((canary) => canary.kind === kind),
  };
}

function number(text: string): number {
  const value = Number(text);
  if (!Number.isSafeInteger(value) || value < 0) refuse(`${text} is not a non-negative integer`);
  return value;
}

function describe({ seed, time, failure }: Outcome, command: string): string {
  const error = failure instanceof Error ? (failure.stack ?? failure.message) : String(failure);
  return `seed ${seed} failed at ${time} ms: ${error}\n  to replay: ${command} --seed ${seed} --trace`;
}

async function one(seed: number): Promise<number> {
  const { simulate, command } = await chooseSimulation();
  const outcome = await simulate(seed, values.trace ? console.log : undefined);
  const { events, time, messages, fingerprint } = outcome;
  if (outcome.failure !== undefined) console.log(describe(outcome, command));
  console.log(`seed ${seed}: ${events} events, ${messages} messages, ${time} ms of virtual time, trace ${fingerprint}`);
  return outcome.failure === undefined ? 0 : 1;
}

async function many(count: number, from: number): Promise<number> {
  const { simulate, command } = await chooseSimulation();
  const began = performance.now();
  let failed = 0;
  let events = 0;
  const coverage = new Map<string, number>();
  for (let seed = from; seed < from + count; seed++) {
    const outcome = await simulate(seed);
    events += outcome.events;
    for (const [rule, times] of outcome.coverage ?? []) coverage.set(rule, (coverage.get(rule) ?? 0) + times);
    if (outcome.failure !== undefined) {
      failed++;
      console.log(describe(outcome, command));
    }
    const done = seed - from + 1;
    if (done % 200 === 0 && done < count) console.log(`${done} of ${count} seeds, ${failed} failed`);
  }
  for (const rule of [...coverage.keys()].sort()) console.log(`${String(coverage.get(rule)).padStart(9)} ${rule}`);
  const seconds = (performance.now() - began) / 1000;
  console.log(`${events} events in ${seconds.toFixed(1)} s, ${(count / seconds).toFixed(1)} seeds/s`);
  console.log(`${count} seeds, ${failed} failed`);
  return failed === 0 ? 0 : 1;
}

async function canaries(): Promise<number> {
  const { selected } = await chooseSimulation();
  const { runCanaries } = await import('./canaries.js');
  let missed = 0;
  for await (const { name, caught, seed, failure } of runCanaries(selected)) {
    if (caught === undefined) missed++;
    console.log(`${name} → ${caught === undefined ? `NOT CAUGHT: ${failure}` : `${caught} (seed ${seed})`}`);
  }
  return missed === 0 ? 0 : 1;
}

if (values.help) console.log(USAGE);
else if (values.canaries) process.exitCode = await canaries();
else if (values.seed !== undefined) process.exitCode = await one(number(values.seed));
else process.exitCode = await many(number(values.seeds ?? '200'), number(values.from ?? '1'));
