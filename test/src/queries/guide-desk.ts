// Runs the help desk of docs/queries.md on PostgreSQL, and compares its views with the database through random writes and kills.
import assert from 'node:assert/strict';
import { symlinkSync } from 'node:fs';
import { join } from 'node:path';
import type { TestContext } from 'node:test';
import { setTimeout as pause } from 'node:timers/promises';
import { isDeepStrictEqual } from 'node:util';
import { command } from '@trunkline/subscriber';
import { createProject } from '../contract/project.js';
import { read, root } from '../docs/repository.js';
import { startPostgres } from '../sources/data-servers.js';
import { runScript } from '../support/command.js';
import { ProcessCluster } from '../support/process-cluster.js';
import { ProcessSystem } from '../support/process-system.js';
import { Dice } from '../support/simulated-runtime.js';
import { until } from '../support/wait.js';

const [TICKETS, COUNT, CREATE] = [1100, 1101, 1110];
const TEAMS = 4;
const USERS = 8;
/** The longest wait of a command for its queries, in ms. */
const COMMAND_WAIT = 2000;
const POSTGRES = join(root, 'test/tools/node_modules/postgres');

export type Fault = 'none' | 'backend' | 'dispatcher' | 'listener';

interface Ticket {
  readonly id: number;
  readonly team: number;
  readonly title: string;
}

interface Sql {
  unsafe(text: string): Promise<Ticket[]>;
  end(): Promise<void>;
}

/** Safety reruns would hide a lost invalidation, so the backend has none. */
function adapted(backend: string, addresses: readonly string[], invalidates: boolean): string {
  const changes: [string | RegExp, string][] = [
    ["'tcp://127.0.0.1:7400'", `${JSON.stringify(addresses)}, { everywhere: true }`],
    ['(row) => row.id,', '(row) => row.id, { rerunMs: Infinity }'],
    ['row!.count;\n}', 'row!.count;\n}, { rerunMs: Infinity }'],
  ];
  if (!invalidates) changes.push([/Promise.all\(\[provider.invalidate.*/, 'params;']);
  let code = backend;
  for (const [from, to] of changes) {
    assert.notEqual(code.replace(from, to), code, `the guide has no ${from}`);
    code = code.replace(from, to);
  }
  return `${code}console.log('ready');\n`;
}

async function startNodes(t: TestContext, count: 1 | 3, contracts: string[]): Promise<ProcessSystem[]> {
  const system =
    count === 1
      ? await ProcessSystem.start({ services: [], contracts, session: {} })
      : await ProcessCluster.start({ more: { services: [], contracts }, direct: true });
  t.after(() => system[Symbol.asyncDispose]());
  return system instanceof ProcessCluster ? [...system.nodes.values()] : [system];
}

export async function startGuideDesk(t: TestContext, { nodes: count = 1 as 1 | 3, invalidates = true, seed = 1 } = {}) {
  const dice = new Dice(seed);
  const blocks = read('docs/queries.md').matchAll(/^```\w+\n((?:\/\/|--) (\S+)\n[\s\S]*?)^```/gm);
  const files = new Map([...blocks].map(([, code, name]) => [name!, code!]));
  const { cwd, write, exportContract } = createProject(t, ['zod', 'tsx', '@types']);
  symlinkSync(POSTGRES, join(cwd, 'node_modules/postgres'));
  write('desk.ts', files.get('desk.ts')!);
  write('backend.ts', files.get('backend.ts')!);
  const [{ env }, exported] = await Promise.all([startPostgres(t), exportContract('desk.ts', 'desk.json')]);
  assert.equal(exported.exit, 0, exported.err);
  const { default: postgres } = await import(join(POSTGRES, 'src/index.js'));
  const sql: Sql = postgres(env.DATABASE_URL);
  t.after(() => sql.end());
  await sql.unsafe(files.get('schema.sql')!);

  const nodes = await startNodes(t, count, [join(cwd, 'desk.json')]);
  const addresses = nodes.map(({ address }) => address);
  write('adapted.ts', adapted(files.get('backend.ts')!, addresses, invalidates));
  const startBackend = async () => {
    const backend = runScript(t, ['adapted.ts'], { cwd, env });
    await backend.until(() => backend.out.includes('ready'), 'the backend listens');
    return backend;
  };
  const backends = await Promise.all([0, 1].map(startBackend));

  const users = await Promise.all(
    Array.from({ length: USERS }, async (_, index) => {
      const client = await nodes[index % nodes.length]!.client();
      const params = { team: Math.floor(index / 2) % TEAMS };
      const user = { client, ...params, tickets: client.table<Ticket>(TICKETS, params), count: -1 };
      const counter = client.subscribe(COUNT, { params }, (message) => {
        user.count = message.json() as number;
      });
      return Object.assign(user, { counter });
    }),
  );
  const areLive = () => users.every(({ tickets, counter }) => tickets.status === 'live' && counter.state === 'live');
  await until(areLive, 'all views are live', 90_000);

  /** `early` counts the commands that have resolved on a live view without their row, before their wait was over. */
  const commands = { shown: 0, early: 0, atLimit: 0, stale: 0, failed: 0 };
  const create = async ({ client, team, tickets }: (typeof users)[number]) => {
    const began = performance.now();
    const answer = await command(client, CREATE, { params: { team, title: 'own' } }).catch(() => undefined);
    if (answer === undefined) commands.failed++;
    else if (tickets.has(String((answer.json() as Ticket).id))) commands.shown++;
    else if (tickets.status !== 'live') commands.stale++;
    else commands[performance.now() - began >= COMMAND_WAIT ? 'atLimit' : 'early']++;
  };
  /** Other writers leave the tickets of commands in their teams. */
  const writeOutside = () => {
    const one = `id = (SELECT id FROM tickets WHERE execution IS NULL ORDER BY md5(id || '${dice.between(0, 999)}') LIMIT 1)`;
    const team = dice.between(0, TEAMS - 1);
    return sql.unsafe(
      dice.pick([
        `INSERT INTO tickets (team, title) VALUES (${team}, 'a'), (${team}, 'b')`,
        `UPDATE tickets SET team = ${team} WHERE ${one}`,
        `DELETE FROM tickets WHERE ${one}`,
      ]),
    );
  };
  const renameNewest = () =>
    sql.unsafe(`UPDATE tickets SET title = title || '!' WHERE id IN (SELECT max(id) FROM tickets GROUP BY team)`);

  const faults: Record<Fault, () => Promise<unknown>> = {
    none: async () => {},
    async backend(index = dice.between(0, 1)) {
      await backends[index]!.kill('SIGKILL');
      backends[index] = await startBackend();
    },
    dispatcher: () => dice.pick(nodes).restartDispatcher(),
    listener: () => sql.unsafe(`SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE query ILIKE 'listen %'`),
  };

  const areEqual = async () => {
    const all = await sql.unsafe('SELECT id, team, title FROM tickets');
    return users.every(({ team, tickets, count }) => {
      const rows = all.filter((row) => row.team === team);
      return (
        count === rows.length && isDeepStrictEqual(new Map(tickets), new Map(rows.map((row) => [`${row.id}`, row])))
      );
    });
  };

  /**
   * Writes through a fault, and waits until every view equals the database.
   * @param isQuiet Whether the last write happens during the fault, so that no later one repairs a lost change.
   */
  async function round(fault: Fault, isQuiet: boolean, limit = 90_000): Promise<void> {
    let isWriting = true;
    let writes = 0;
    const writers = users.map(async (user) => {
      for (; isWriting; writes++) {
        await (dice.between(0, 3) === 0 ? writeOutside() : create(user));
        await pause(dice.between(0, 60));
      }
    });
    const stop = () => {
      isWriting = false;
      return Promise.all(writers);
    };
    const write = (goal: number) => until(() => writes >= goal, 'the users have written', 90_000);
    await write(4 * USERS);
    if (isQuiet) await stop();
    await Promise.all([faults[fault](), pause(dice.between(0, 30)).then(renameNewest)]);
    if (!isQuiet) await write(writes + 4 * USERS);
    await stop();
    await until(async () => areLive() && (await areEqual()), `every view equals the database after "${fault}"`, limit);
  }

  return { cwd, round, commands };
}
