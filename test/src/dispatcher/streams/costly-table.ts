import type { TestContext } from 'node:test';
import { Connection, type SessionLimits, silentLog } from '@trunkline/proto/internal';
import { Client } from '@trunkline/subscriber/core';
import { Filter } from '../../../../dispatcher/dist/filters/filter.js';
import { CENTRE, CODE, standalone } from '../../support/topologies.js';

export const TEAMS = 100;

/** Calls `onRow` whenever a snapshot's filter examines a response. A mock would record millions of calls. */
export function watchFilters(t: TestContext, onRow: () => void): void {
  const { matches } = Filter.prototype;
  Filter.prototype.matches = function (input) {
    onRow();
    return matches.call(this, input);
  };
  t.after(() => {
    Filter.prototype.matches = matches;
  });
}

/** Starts a dispatcher with a table of each size, on which filtering a row takes `rowMs` of virtual time. */
export async function costlyTables(t: TestContext, sizes: readonly number[], rowMs: number) {
  const { system, provide, advance } = await standalone({ keep: 'lastPerKey' }, { session: { outbox: '64KiB' } });
  const { runtime, network } = system;
  const runs = await provide((run) => {
    for (let n = 0; n < (run.params as number); n++) run.respond(n, { key: `k${n}`, tag: `t${n % TEAMS}` });
    run.loaded();
  });
  const client = (limits: Partial<SessionLimits> = {}) =>
    new Client(
      new Connection({ context: runtime.context(limits), transport: network, addresses: [CENTRE], log: silentLog }),
    );
  for (const size of sizes) client().table(CODE, size);
  await advance(1000);
  watchFilters(t, () => {
    runtime.time += rowMs;
  });
  /** Opens the rows of a team with a filter that is not indexed. */
  const open = (from: Client, size: number, team: number) =>
    from.table(CODE, size, { filter: `tag.endsWith("t${team % TEAMS}")` });
  return { system, runtime, runs, client, open, advance };
}
