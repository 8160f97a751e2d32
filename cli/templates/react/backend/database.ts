import { mkdirSync } from 'node:fs';
import { join } from 'node:path';
import { DatabaseSync } from 'node:sqlite';
import type { BodyOf } from 'trunkline/contract';
import type contract from '../contract.ts';

// `execution` is the key of the command that has added a row. Its constraint makes a repeated command add nothing.
const SCHEMA = `
  PRAGMA journal_mode = WAL;
  CREATE TABLE IF NOT EXISTS teams (
    id INTEGER PRIMARY KEY AUTOINCREMENT,
    name TEXT NOT NULL,
    founder TEXT NOT NULL,
    execution TEXT NOT NULL,
    UNIQUE (founder, execution)
  );
  CREATE TABLE IF NOT EXISTS members (
    team INTEGER NOT NULL REFERENCES teams,
    user TEXT NOT NULL,
    PRIMARY KEY (team, user)
  );
  CREATE TABLE IF NOT EXISTS orders (
    id INTEGER PRIMARY KEY AUTOINCREMENT,
    team INTEGER NOT NULL REFERENCES teams,
    user TEXT NOT NULL,
    execution TEXT NOT NULL,
    item TEXT NOT NULL,
    status TEXT NOT NULL DEFAULT 'placed',
    UNIQUE (team, user, execution)
  );
  CREATE INDEX IF NOT EXISTS members_by_user ON members (user);
  CREATE INDEX IF NOT EXISTS orders_by_team ON orders (team);
  CREATE TRIGGER IF NOT EXISTS add_founder AFTER INSERT ON teams BEGIN
    INSERT INTO members VALUES (NEW.id, NEW.founder);
  END;`;

type Team = BodyOf<typeof contract.teams>;
type Member = BodyOf<typeof contract.members>;
type Order = BodyOf<typeof contract.orders>;
type NewOrder = BodyOf<typeof contract.ship>;

export type Database = ReturnType<typeof openDatabase>;

export function openDatabase(directory: string) {
  mkdirSync(directory, { recursive: true });
  const sqlite = new DatabaseSync(join(directory, 'application.db'), { timeout: 5000 });
  sqlite.exec(SCHEMA);
  // The values in these templates are bound as parameters, so they cannot inject SQL.
  const sql = sqlite.createTagStore();

  return {
    isMember: (team: number, user: string) =>
      sql.get`SELECT 1 FROM members WHERE team = ${team} AND user = ${user}` !== undefined,
    teamsOf: (user: string) =>
      sql.all`SELECT id, name FROM teams JOIN members ON team = id WHERE user = ${user}` as Team[],
    membersOf: (team: number) => sql.all`SELECT user AS name FROM members WHERE team = ${team}` as Member[],
    latestOrdersOf: (team: number) =>
      sql.all`SELECT id, item, user, status FROM orders WHERE team = ${team} ORDER BY id DESC LIMIT 100` as Order[],

    /** Returns the team's ID. */
    addTeam(name: string, founder: string, execution: string): number {
      sql.run`INSERT INTO teams (name, founder, execution)
        VALUES (${name}, ${founder}, ${execution}) ON CONFLICT DO NOTHING`;
      return sql.get`SELECT id FROM teams WHERE founder = ${founder} AND execution = ${execution}`!.id as number;
    },
    addMember: (team: number, user: string) =>
      sql.run`INSERT INTO members VALUES (${team}, ${user}) ON CONFLICT DO NOTHING`,
    removeMember: (team: number, user: string) => sql.run`DELETE FROM members WHERE team = ${team} AND user = ${user}`,

    /** Returns the order's ID. */
    addOrder({ team, user, execution, item }: NewOrder): number {
      sql.run`INSERT INTO orders (team, user, execution, item)
        VALUES (${team}, ${user}, ${execution}, ${item}) ON CONFLICT DO NOTHING`;
      const row = sql.get`SELECT id FROM orders WHERE (team, user, execution) = (${team}, ${user}, ${execution})`;
      return row!.id as number;
    },
    markShipped: (id: number) => sql.run`UPDATE orders SET status = 'shipped' WHERE id = ${id}`,

    close: () => sqlite.close(),
  };
}
