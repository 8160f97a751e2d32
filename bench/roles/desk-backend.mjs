// The backend of `queries.mjs`, on Trunkline or tRPC.
import { EventEmitter } from 'node:events';
import { initTRPC } from '@trpc/server';
import { applyWSSHandler } from '@trpc/server/adapters/ws';
import { connect } from '@trunkline/contract/publisher';
import postgres from 'postgres';
import { WebSocketServer } from 'ws';
import { BACKEND_TOKEN, deskContract, Edit, statements, Team } from '../lib/desk.mjs';

const runs = { tickets: 0, decisions: 0 };

function open(database) {
  const sql = postgres(database);
  const { ticketsOf, isMember, edit } = statements(sql);
  const counted =
    (name, run) =>
    (...args) => {
      runs[name]++;
      return run(...args);
    };
  return { sql, edit, ticketsOf: counted('tickets', ticketsOf), isMember: counted('decisions', isMember) };
}

/** Safety reruns are off, so that every run is caused by a write. Their number follows from their interval. */
export async function serveTrunkline({ database, url, isAuthorized, listens }) {
  const { sql, ticketsOf, isMember, edit } = open(database);
  const desk = deskContract(isAuthorized);
  const provider = await connect(url, { token: BACKEND_TOKEN });
  const options = { rerunMs: Number.POSITIVE_INFINITY };
  provider.provideQuery(desk.member, ({ user, params }) => isMember(user, params.team), options);
  provider.provideQuery(
    desk.tickets,
    ({ params }) => ticketsOf(params.team),
    ({ id }) => id,
    options,
  );
  provider.provideCall(desk.edit, async ({ params: { id, team } }) => {
    const version = await edit(id);
    await provider.invalidate(desk.tickets, { team });
    return version;
  });
  if (listens) await sql.listen('tickets', (team) => provider.invalidate(desk.tickets, { team: Number(team) }));
}

/** Each subscription runs its query again after a notification, and merges those that arrive during a run. */
export async function serveTrpc({ database, port }) {
  const { sql, ticketsOf, edit } = open(database);
  const changes = new EventEmitter().setMaxListeners(0);
  await sql.listen('tickets', (team) => changes.emit(team));
  const { router, procedure } = initTRPC.create();
  const routes = router({
    tickets: procedure.input(Team).subscription(async function* ({ input: { team }, signal }) {
      let changed = Promise.withResolvers();
      const notify = () => changed.resolve();
      changes.on(String(team), notify);
      try {
        while (!signal.aborted) {
          changed = Promise.withResolvers();
          yield await ticketsOf(team);
          await changed.promise;
        }
      } finally {
        changes.off(String(team), notify);
      }
    }),
    edit: procedure.input(Edit).mutation(({ input }) => edit(input.id)),
  });
  applyWSSHandler({ wss: new WebSocketServer({ host: '127.0.0.1', port }), router: routes });
}

export const counts = () => runs;
