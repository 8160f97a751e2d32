import { readFileSync, writeFileSync } from 'node:fs';
import { installOnDemand } from '../scripts/on-demand.mjs';
import { amqpSystemNames, loadAmqpSystem } from './lib/amqp-system.mjs';
import { BASE, compared, inTurns, joined } from './lib/builds.mjs';
import { flushMs, machine, packageVersion, watchStealTime } from './lib/machine.mjs';
import { readOptions, usage } from './lib/options.mjs';
import { NotInstalledError, runCleanly } from './lib/processes.mjs';
import { badDaySystemNames, loadQueueSystem, queueSystemNames } from './lib/queue-system.mjs';
import { evaluate, rowText, summary, systemsWithoutMessages } from './lib/report.mjs';
import { loadSystem, systemNames } from './lib/system.mjs';

const live = ['throughput', 'latency', 'filters', 'storm', 'idle', 'slow', 'recovery', 'access', 'watched', 'sse'];
const files = [
  'calls',
  'overload',
  'http',
  'http-work',
  'feed',
  ...live,
  'pages',
  'push',
  'documents',
  'scale',
  'startup',
  'python',
  'jobs',
  'queues',
  'amqp',
  'many-queues',
  'bad-day',
  'nodes',
  'replicated',
  'survey',
];
/** Minimum share of CPU steal time that is mentioned in the report. */
const MIN_REPORTED_STEAL = 0.002;
const systemsOf = {
  live: systemNames,
  queues: queueSystemNames,
  amqp: amqpSystemNames,
  'bad-day': badDaySystemNames,
  nodes: ['trunkline', 'nats'],
  replicated: ['trunkline', 'nats', 'rabbitmq'],
  survey: ['trunkline'],
};
const loaders = {
  live: loadSystem,
  queues: loadQueueSystem,
  amqp: loadAmqpSystem,
  'bad-day': loadQueueSystem,
  nodes: loadSystem,
  replicated: loadSystem,
  survey: loadSystem,
};
/** Systems that show a limit or a variant of Trunkline, and are not products that one would choose instead. */
const BASELINES = [
  'limit',
  'views',
  'handler',
  'trunkline-ws',
  'trunkline-ordered',
  'whole',
  'redis-raw',
  'jetstream-raw',
];
const ownClients = JSON.parse(readFileSync(new URL('package.json', import.meta.url), 'utf8')).dependencies;

async function loadScenarios() {
  const modules = await Promise.all(files.map((name) => import(`./scenarios/${name}.mjs`)));
  return modules.flatMap((module) => module.default);
}

function chosen(scenarios, group, { only, quick }) {
  const own = scenarios.filter((scenario) => (scenario.group ?? 'live') === group);
  if (only !== undefined) return own.filter(({ name }) => only.some((word) => name.startsWith(word)));
  return quick ? own.filter((scenario) => scenario.quick.length > 0) : own;
}

/** Returns the installed systems with their versions, and a note for each system that is not installed. */
async function available(group, { peers }) {
  const systems = new Map();
  const versions = {};
  const notes = [];
  for (const name of systemsOf[group]) {
    if (name !== 'trunkline' && peers !== undefined && !peers.includes(name)) continue;
    const system = await loaders[group](name);
    try {
      const server = system.version();
      if ((system.setupClient ?? system.client) in ownClients) installOnDemand(new URL('.', import.meta.url));
      versions[name] = { server, client: clientText(system.client) };
      systems.set(name, system);
      const warning = system.warning?.(server);
      if (warning !== undefined && !notes.includes(warning)) notes.push(warning);
      if (system.guarantee !== undefined) notes.push(`${system.title}: a confirmed message is ${system.guarantee}`);
    } catch (error) {
      if (!(error instanceof NotInstalledError)) throw error;
      notes.push(`${system.title} is skipped: ${error.message}`);
    }
  }
  return { systems, versions, notes };
}

/** Describes the conditions of the run: the disk flush time, and a warning if the machine is busy. */
function conditionsText({ cores, load, flushMs: flush }) {
  const texts = [];
  if (flush !== undefined) texts.push(`fdatasync ${flush} ms`);
  if (load > cores / 2) texts.push(`BUSY MACHINE: load ${load} before the run`);
  return texts.map((text) => `, ${text}`).join('');
}

function clientText(client) {
  const version = packageVersion(client);
  return version === 'unknown' ? client : `${client} ${version}`;
}

/** Creates the context that is passed to a scenario's `run`. */
function benchFor(scenario, { options, systems, failures }, rounds = options.rounds) {
  const quick = options.quick || options.against !== undefined;
  const names = quick && scenario.quick.length > 0 ? scenario.quick : scenario.systems;
  return {
    quick,
    rounds,
    systems: names.map((name) => systems.get(name)).filter((system) => system !== undefined),
    /**
     * Runs `action` for a system. A Trunkline failure aborts the run. A peer's failure is recorded, and the run
     * continues but exits with 1.
     */
    async attempt(system, action) {
      try {
        return await action();
      } catch (error) {
        if (system.name === 'trunkline') throw error;
        failures.push(`${scenario.name}: ${system.title}: ${error.message}`);
        return undefined;
      }
    },
  };
}

/** Returns a scenario's rows. A failure of the other build is recorded like that of a peer. */
async function rowsOf(scenario, context) {
  const { against, rounds } = context.options;
  if (against === undefined) return scenario.run(benchFor(scenario, context));
  const half = async (count, isOtherFirst) => {
    const [own, other] = await inTurns(against, () => scenario.run(benchFor(scenario, context, count)), isOtherFirst);
    if (own.status === 'rejected') throw own.reason;
    if (other.status === 'rejected') context.failures.push(`${scenario.name}: ${BASE}: ${other.reason.message}`);
    return compared(own.value, other.value ?? []);
  };
  // The build that starts first idles during the other's warm-up, in which V8 may shrink its heaps. So each starts once.
  const rows = await half(Math.ceil(rounds / 2), false);
  return rounds === 1 ? rows : joined(rows, await half(Math.floor(rounds / 2), true));
}

async function main() {
  let options;
  try {
    options = readOptions(process.argv.slice(2), systemsOf);
  } catch (error) {
    console.error(`${error.message}\n\n${usage}`);
    return 2;
  }
  const scenarios = await loadScenarios();
  if (options.help || options.list) {
    console.log(options.help ? usage : scenarios.map(({ name, title }) => `${name.padEnd(16)} ${title}`).join('\n'));
    return 0;
  }
  const groups = options.groups.map((name) => ({ name, wanted: chosen(scenarios, name, options) }));
  if (groups.every(({ wanted }) => wanted.length === 0)) {
    console.error('no scenario matches --only; use --list to see the names');
    return 2;
  }
  for (const group of groups) Object.assign(group, await available(group.name, options));
  const versions = Object.assign({}, ...groups.map((group) => group.versions));
  const notes = [...new Set(groups.flatMap((group) => group.notes))];
  const begun = new Date();
  const stolen = watchStealTime();
  const host = { ...machine(), ...(options.groups.join() === 'live' ? {} : { flushMs: flushMs() }) };
  console.log(
    `${host.cpu}, ${host.cores} cores, ${host.memoryGiB} GiB, ${host.system}, Node ${host.node}${conditionsText(host)}`,
  );
  console.log(
    Object.entries(versions)
      .map(([name, { server }]) => `${name} ${server}`)
      .join(', '),
  );
  console.log(
    `${options.rounds} round(s) per system, interleaved; "×" is the ratio of Trunkline to the other system in the same round${options.against === undefined ? '' : `, and "${BASE}" is ${options.against}`}\n`,
  );
  const rows = [];
  const failures = [];
  const seconds = {};
  const isPeer = (name) => name === BASE || (name in versions && !BASELINES.includes(name));
  for (const { wanted, systems } of groups) {
    for (const scenario of wanted) {
      const from = Date.now();
      for (const row of await rowsOf(scenario, { options, systems, failures })) {
        rows.push({ ...row, ...evaluate(row, isPeer) });
        console.log(rowText(rows.at(-1)));
        for (const name of systemsWithoutMessages(row)) failures.push(`${row.name}: ${name} delivered no messages`);
      }
      seconds[scenario.name] = (Date.now() - from) / 1000;
    }
  }
  console.log(`\n${summary(rows)}`);
  const stolenShare = stolen();
  if (stolenShare > MIN_REPORTED_STEAL) notes.push(`CPU steal time was ${(100 * stolenShare).toFixed(1)} %`);
  if (notes.length > 0) console.log(notes.map((note) => `note: ${note}`).join('\n'));
  console.log(`${Math.round((Date.now() - begun) / 1000)} s`);
  if (options.json !== undefined) {
    const { quick, rounds } = options;
    const result = {
      date: begun.toISOString(),
      machine: { ...host, stolenShare },
      versions,
      quick,
      rounds,
      seconds,
      notes,
      failures,
      rows,
    };
    writeFileSync(options.json, `${JSON.stringify(result, undefined, 2)}\n`);
  }
  for (const failure of failures) console.error(`FAILED: ${failure}`);
  return failures.length === 0 ? 0 : 1;
}

await runCleanly(main);
