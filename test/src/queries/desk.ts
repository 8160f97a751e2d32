// A help desk on a simulated database, behind each arrangement of dispatchers.
import { command } from '@trunkline/subscriber/core';
import { addressOf, ScriptedCluster, SETTLED } from '../sim/scripted-cluster.js';

export const TICKETS = 1;
export const COUNT = 2;
export const CREATE = 3;

export interface Ticket {
  readonly id: number;
  readonly team: number;
}

const params = {
  type: 'object',
  properties: {
    team: { type: 'integer' },
    limit: { type: 'integer' },
    day: { anyOf: [{ type: 'string', format: 'date' }, { type: 'null' }] },
  },
};
const SERVICES = [
  { code: TICKETS, keep: 'lastPerKey', params },
  { code: COUNT, keep: 'last', params },
  { code: CREATE, serves: 'commands', deadline: '1m' },
];

export const ARRANGEMENTS = ['on one dispatcher', 'behind an edge', 'in a cluster'] as const;
export type Arrangement = (typeof ARRANGEMENTS)[number];

/** The queries are served at node `a`, and the pages connect to `far`, as does the provider of the command. */
export async function startDesk(
  arrangement: Arrangement = 'on one dispatcher',
  options: { rerunMs?: number } = {},
  seed = 1,
) {
  const system = new ScriptedCluster(SERVICES, arrangement !== 'in a cluster', seed);
  const far = arrangement === 'on one dispatcher' ? 'a' : 'b';
  if (arrangement === 'behind an edge') {
    const providers = [{ address: addressOf('a'), kind: 'dispatcher' }];
    system.servicesOf.set('b', [{ code: TICKETS, providers }, { code: COUNT, providers }, SERVICES[2]!]);
  }
  system.alone = 'keep';
  for (const node of new Set(['a', far])) await system.start(node);

  const database = {
    tickets: [] as Ticket[],
    /** The team of each run, in the order of their starts. */
    runs: [] as (number | undefined)[],
    running: 0,
    mostRunning: 0,
    takes: 10,
    failure: undefined as Error | undefined,
  };
  const select = async ({ params: given }: { params: unknown }) => {
    const { team } = given as Partial<Ticket>;
    const { failure } = database;
    const rows = database.tickets.filter((ticket) => team === undefined || ticket.team === team);
    database.runs.push(team);
    database.mostRunning = Math.max(database.mostRunning, ++database.running);
    await system.sleep(database.takes);
    database.running--;
    if (failure !== undefined) throw failure;
    return rows;
  };
  const errors: string[] = [];
  const connect = (node: string) => {
    const { publisher } = system.publisher(node);
    publisher.on('error', ({ code, message }) => errors.push(`${code}: ${message}`));
    return publisher;
  };
  const startBackend = () => {
    const provider = connect('a');
    provider.provideQuery(TICKETS, select, ({ id }) => id, options);
    provider.provideQuery(COUNT, async (query) => (await select(query)).length, options);
    return provider;
  };
  const backend = startBackend();
  const writer = connect(arrangement === 'in a cluster' ? 'b' : 'a');
  const insert = (team: number) => database.tickets.push({ id: database.tickets.length + 1, team });
  const changed = (team: number) => Promise.all([TICKETS, COUNT].map((code) => writer.invalidate(code, { team })));
  connect(far).provideCall(CREATE, async (call) => {
    const { team } = call.params as Ticket;
    const id = insert(team);
    await changed(team);
    return id;
  });
  await system.wait(SETTLED);

  /** What a test has sent leaves with the simulation's next event. */
  const flush = () => system.world.later(0, () => {});
  const wait = (ms: number) => {
    flush();
    return system.wait(ms);
  };
  const done = async <T>(promise: Promise<T>): Promise<T> => {
    let isSettled = false;
    const settle = () => (isSettled = true);
    promise.then(settle, settle);
    flush();
    if (!(await system.world.until(60_000, 1, () => isSettled))) throw new Error('the promise has not settled');
    return promise;
  };
  const page = () => {
    const { client } = system.client(far);
    return {
      client,
      async open(team?: number) {
        const table = client.table<Ticket>(TICKETS, { team });
        await done(table.ready());
        return table;
      },
      create: (team: number) => command(client, CREATE, { params: { team } }),
    };
  };
  return { system, database, errors, backend, startBackend, writer, insert, changed, page, done, wait };
}
