// Every user of a run keeps a `client.table`. The model sees each table through its events alone, and only while the
// table calls itself live.
import assert from 'node:assert/strict';
import type { Table } from '@trunkline/subscriber/core';
import { drawTerms } from './application.js';
import { checkedId } from './bodies.js';
import type { Terms, Value, View } from './model.js';
import type { User } from './participants.js';
import { settingsOf } from './scenario.js';
import type { StreamSimulation } from './simulation.js';
import { CODES, TABLES } from './stage.js';

/** Longer than a table's longest backoff, in virtual milliseconds. */
const RECOVER_WITHIN = 35_000;

interface Watched {
  readonly user: User;
  readonly table: Table<Value>;
  /** The contents according to the `change` events. */
  readonly copy: Map<string, Value>;
  readonly view: View;
  /** The horizon when the table was opened. A slow reader may be arbitrarily far behind, but not further than that. */
  readonly horizon: number;
}

export class LiveTables {
  private readonly all: Watched[] = [];

  constructor(private readonly sim: StreamSimulation) {}

  open(user: User): void {
    const { sim } = this;
    const { model, stage, world } = sim;
    const { reader, application } = user;
    const drawn = drawTerms(stage, 'table', world.dice.pick(TABLES));
    const terms: Terms = { ...drawn, delivery: 'broadcast', start: 'kept', removals: true };
    const received = model.open(reader, terms);
    model.close(received);
    const table = application.client.table(
      CODES.table,
      { stream: terms.stream },
      {
        filter: terms.filter.text,
        ...(drawn.delivery === 'latest' && { rate: 5 }),
        decode: (message) => {
          model.message(received, checkedId(message)!);
          return received.table.get(message.key)!;
        },
      },
    );
    const copy = new Map<string, Value>();
    let view: View | undefined;
    table.on('error', (error) => table.status === 'ended' || world.fail(error));
    table.on('change', (keys) => {
      for (const key of keys) {
        if (table.has(key)) copy.set(key, table.get(key)!);
        else copy.delete(key);
      }
    });
    table.on('status', (status, reason) => {
      world.trace(`table ${received.name} of ${terms.stream} is ${status} with ${[...table.keys()]}: ${reason}`);
      model.count(`tables that became ${status}`);
      if (view !== undefined) model.close(view);
      if (status !== 'live' || !sim.users.has(user)) return;
      view = Object.assign(model.open(reader, terms), { table: copy });
      model.status(view, status);
    });
    this.all.push({ user, table, copy, view: received, horizon: sim.tables.horizon });
  }

  /** Returns a function that names a table which is live now, and has changed its status since. */
  watchStatus(): () => string | undefined {
    let changed: string | undefined;
    for (const { table, view, user } of this.all) {
      if (table.status !== 'live' || !this.sim.users.has(user) || !this.isOwed(user)) continue;
      this.sim.model.count('tables watched during replacements');
      table.on('status', () => {
        changed = view.name;
      });
    }
    return () => changed;
  }

  /** Whether the configuration lets a user's table be live. */
  private isOwed({ reader }: User): boolean {
    const { scenario, deployment } = this.sim;
    return (
      [scenario.tiers, deployment.tiers]
        .flatMap((tiers) => tiers.slice(0, reader.tier + 1).map(settingsOf))
        .every(({ keep, evicts }) => keep === 'lastPerKey' && !evicts) &&
      !scenario.troubles.some((trouble) => trouble === 'reload keep' || trouble === 'reload limits')
    );
  }

  /** Describes the first table that says `live` and lacks a key, or has a deleted one. */
  disagreement(process: object): string | undefined {
    const { tables, scenario, users, model } = this.sim;
    for (const { user, table, view, horizon } of this.all) {
      if (user.process !== process || table.status !== 'live' || !users.has(user)) continue;
      // A relay cannot know when a tier without keys has loaded.
      const isKeyed = model.path(view).every((periods) => periods.every(({ keep }) => keep === 'lastPerKey'));
      if (!isKeyed && scenario.style !== 'careful' && scenario.style !== 'declared') continue;
      const since = user.reader.isSlow ? horizon : tables.horizon;
      const what = tables.disagreement(view, (key) => table.has(key), since, scenario.sendHandler !== 'all');
      if (what !== undefined) return what;
    }
    return undefined;
  }

  /**
   * Checks that every table is live and correct in the end, unless the configuration rules that out. Describes one that
   * is not live.
   */
  async checkRecovered(): Promise<string | undefined> {
    const { world, model, deployment, users } = this.sim;
    const open = this.all.filter(({ table, user }) => users.has(user) && table.status !== 'ended');
    const isLagging = ({ table, user }: Watched) => table.status !== 'live' && this.isOwed(user);
    const lagging = () => open.find(isLagging);
    await world.until(RECOVER_WITHIN, 500, () => lagging() === undefined && model.disagreement() === undefined);
    if (lagging() !== undefined) return `${lagging()!.view.name} has not become live again`;
    assert.equal(model.disagreement(), undefined);
    for (const { table, copy, user } of open) {
      assert.deepEqual(copy, new Map(table));
      if (table.status !== 'live') continue;
      assert.equal(deployment.tiers[user.reader.tier]!.keep, 'lastPerKey');
      model.count('live tables compared');
    }
    return undefined;
  }
}
