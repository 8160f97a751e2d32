// Measures live queries on PostgreSQL against tRPC, the cost of `authorize`, and the cost of an invalidation.

import { execFileSync, spawnSync } from 'node:child_process';
import { chmodSync, chownSync, mkdtempSync, readdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import { parseArgs } from 'node:util';
import { describeContract } from '@trunkline/contract/internal/file';
import { connect as connectProvider } from '@trunkline/publisher';
import { connect } from '@trunkline/subscriber';
import { installOnDemand } from '../scripts/on-demand.mjs';
import { BACKEND_TOKEN, deskContract, JWT_SECRET, schema, VIEWERS_PER_TEAM } from './lib/desk.mjs';
import { cpuOf, machine, treeCpuSeconds } from './lib/machine.mjs';
import { freePort, runCleanly, scratch, startServer, Worker } from './lib/processes.mjs';
import { median, rotated } from './lib/rounds.mjs';
import trunkline from './systems/trunkline.mjs';

const DESKS = {
  trunkline: { listens: true },
  handler: {},
  authorize: { isAuthorized: true },
  trpc: { isTrpc: true },
};
const text = (value) => ({ type: 'string', default: value });
const { values: options } = parseArgs({
  options: {
    only: text([...Object.keys(DESKS), 'invalidation'].join()),
    teams: text('50'),
    rate: text('200'),
    writes: text('600'),
    rounds: text('3'),
    streams: text('1000,100000'),
  },
});
const [teams, perSecond, count, rounds] = ['teams', 'rate', 'writes', 'rounds'].map((name) => Number(options[name]));
const chosen = options.only.split(',');

async function startPostgres() {
  const versions = '/usr/lib/postgresql';
  const program = (name) => join(versions, readdirSync(versions).at(-1), 'bin', name);
  const [data, port] = [mkdtempSync(join(scratch(), 'postgres-')), await freePort()];
  // PostgreSQL refuses to run as root.
  const asUser = process.getuid() === 0 ? ['setpriv', '--reuid=65534', '--regid=65534', '--clear-groups'] : [];
  if (asUser.length > 0) {
    chmodSync(scratch(), 0o711);
    chownSync(data, 65534, 65534);
  }
  const [initdb, ...initArgs] = [...asUser, program('initdb'), '-D', data, '-U', 'bench', '-A', 'trust', '--no-sync'];
  execFileSync(initdb, [...initArgs, '--no-locale'], { cwd: '/', stdio: 'ignore' });
  const [postgres, ...args] = [
    ...asUser,
    program('postgres'),
    '-D',
    data,
    '-h',
    '127.0.0.1',
    '-p',
    `${port}`,
    '-k',
    '',
    '-F',
  ];
  const server = await startServer('postgres', postgres, args, { port });
  const isReady = () => spawnSync(program('pg_isready'), ['-h', '127.0.0.1', '-p', `${port}`]).status === 0;
  while (!isReady()) await pause(50);
  return { pid: server.pid, url: `postgres://bench@127.0.0.1:${port}/postgres` };
}

async function startDispatcher(isAuthorized) {
  const file = join(mkdtempSync(join(scratch(), 'contract-')), 'desk.json');
  writeFileSync(file, JSON.stringify(describeContract(deskContract(isAuthorized))));
  const access = {
    roles: { viewer: { subscribe: ['tickets', 'edit'] } },
    jwt: { secret: JWT_SECRET, defaultRole: 'viewer' },
  };
  return trunkline.start({ webSocket: true, services: [], contracts: [file], access, tokens: [BACKEND_TOKEN] });
}

/** Each desk has its own database server, so that its CPU time can be told apart. */
async function openDesk(name) {
  const { isTrpc, isAuthorized, listens } = DESKS[name];
  const database = await startPostgres();
  const sql = (await import('postgres')).default(database.url, { onnotice() {} });
  await sql.unsafe(schema(teams));
  await sql.end();
  const [backend, viewers] = [new Worker('desk-backend'), new Worker('desk-viewers')];
  const dispatcher = isTrpc ? undefined : await startDispatcher(isAuthorized);
  const port = await freePort();
  const [tcp, url = `ws://127.0.0.1:${port}`] = dispatcher?.url.split(' ') ?? [];
  await backend.call(isTrpc ? 'serveTrpc' : 'serveTrunkline', {
    database: database.url,
    url: tcp,
    port,
    isAuthorized,
    listens,
  });
  await viewers.call('open', { url, teams, isTrpc, isAuthorized });
  return { name, database, dispatcher, backend, viewers, results: [] };
}

async function measure({ database, dispatcher, backend, viewers }) {
  const [before, databaseBefore] = [await backend.call('counts'), treeCpuSeconds(database.pid)];
  const write = () => viewers.call('write', { count, perSecond });
  const atBackend = await cpuOf([backend.pid], () => cpuOf(dispatcher ? [dispatcher.pid] : [], write));
  const { seconds, value } = atBackend.value;
  const perWrite = (cpuSeconds) => (1e6 * cpuSeconds) / count;
  return {
    'runs per write': ((await backend.call('counts')).tickets - before.tickets) / count,
    'backend µs': perWrite(atBackend.seconds),
    'database µs': perWrite(treeCpuSeconds(database.pid) - databaseBefore),
    'dispatcher µs': perWrite(seconds),
    'command ms': median(value.times),
    'early %': (100 * value.early) / count,
  };
}

const rounded = (value) => Number(value.toPrecision(3));

async function compareDesks(names) {
  const desks = [];
  for (const name of names) desks.push(await openDesk(name));
  for (let round = -1; round < rounds; round++) {
    for (const desk of rotated(desks, round + 1)) {
      const result = await measure(desk);
      if (round >= 0) desk.results.push(result);
    }
  }
  const medians = (results) =>
    Object.fromEntries(Object.keys(results[0]).map((key) => [key, rounded(median(results.map((each) => each[key])))]));
  console.log(
    `${teams * VIEWERS_PER_TEAM} viewers of ${teams} teams, ${perSecond} writes per second, CPU time per write:`,
  );
  console.table(Object.fromEntries(desks.map(({ name, results }) => [name, medians(results)])));
  const authorized = desks.find(({ name }) => name === 'authorize');
  if (authorized !== undefined) {
    const before = await authorized.backend.call('counts');
    await authorized.viewers.call('reconnect');
    const repeated = (await authorized.backend.call('counts')).decisions - before.decisions;
    console.log(`authorize: ${before.decisions} decisions until now, and ${repeated} while all viewers reconnected`);
  }
  for (const { backend, viewers, dispatcher } of desks)
    await Promise.all([backend.stop(), viewers.stop(), dispatcher?.stop()]);
}

/** Returns the dispatcher's CPU time for an invalidation that affects one of the open streams, in µs. */
async function invalidationCost(streams) {
  const dispatcher = await trunkline.start({ services: [{ code: 1, keep: 'last', probeAfter: '0s' }] });
  await using provider = await connectProvider(dispatcher.url);
  await using client = await connect(dispatcher.url);
  provider.provideQuery(1, () => 0, { rerunMs: Number.POSITIVE_INFINITY });
  const subscribe = (_, user) => client.subscribe(1, { params: { team: user % 50, user } }, () => {}).accepted();
  await Promise.all(Array.from({ length: streams }, subscribe));
  const invalidations = 5000;
  const invalidate = async () => {
    for (let each = 0; each < invalidations; each++) await provider.invalidate(1, { user: (each * 7919) % streams });
  };
  const costs = [];
  for (let round = -1; round < rounds; round++) costs.push((await cpuOf([dispatcher.pid], invalidate)).seconds);
  return rounded((1e6 * median(costs.slice(1))) / invalidations);
}

await runCleanly(async () => {
  installOnDemand(new URL('.', import.meta.url));
  const { cpu, cores, node, load } = machine();
  console.log(`${cpu}, ${cores} cores, Node ${node}, load ${load}`);
  const names = chosen.filter((name) => name in DESKS);
  if (names.length > 0) await compareDesks(names);
  for (const streams of chosen.includes('invalidation') ? options.streams.split(',').map(Number) : [])
    console.log(`an invalidation among ${streams} streams: ${await invalidationCost(streams)} µs at the dispatcher`);
  return 0;
});
