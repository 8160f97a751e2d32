// The help desk of `queries.mjs`: its contract, its database and the statements that every backend runs.
import { command, defineContract, table, value } from '@trunkline/contract';
import * as z from 'zod';

export const TICKETS_PER_TEAM = 100;
export const VIEWERS_PER_TEAM = 20;
export const JWT_SECRET = 'the-secret-of-the-benchmark-s-viewers';
export const BACKEND_TOKEN = 'the-token-of-the-benchmark-s-backend';

export const Team = z.object({ team: z.int() });
export const Edit = Team.extend({ id: z.int() });
const Ticket = z.object({ id: z.int(), team: z.int(), title: z.string(), status: z.string(), version: z.int() });

export function deskContract(isAuthorized) {
  const member = value(1090, { perUser: true, params: Team, body: z.boolean() });
  const access = isAuthorized ? { authorize: member } : { public: true };
  return defineContract({
    member,
    tickets: table(1100, { params: Team, body: Ticket, ...access }),
    edit: command(1110, { params: Edit, body: z.int(), ...access }),
  });
}

export const schema = (teams) => `
DROP TABLE IF EXISTS tickets, members;
CREATE TABLE tickets (id int PRIMARY KEY, team int, title text, status text, version int);
INSERT INTO tickets SELECT n, n % ${teams}, 'Printer ' || n || ' on the third floor is out of toner', 'open', 1
  FROM generate_series(0, ${teams * TICKETS_PER_TEAM - 1}) n;
CREATE INDEX ON tickets (team);
CREATE TABLE members (name text PRIMARY KEY, team int);
INSERT INTO members SELECT 'user' || n, n % ${teams} FROM generate_series(0, ${teams * VIEWERS_PER_TEAM - 1}) n;
CREATE OR REPLACE FUNCTION announce() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
  PERFORM pg_notify('tickets', NEW.team::text); RETURN NULL; END $$;
CREATE TRIGGER announce AFTER UPDATE ON tickets FOR EACH ROW EXECUTE FUNCTION announce();
ANALYZE;`;

export const statements = (sql) => ({
  ticketsOf: (team) => sql`SELECT * FROM tickets WHERE team = ${team}`,
  edit: async (id) =>
    (await sql`UPDATE tickets SET version = version + 1 WHERE id = ${id} RETURNING version`)[0].version,
  isMember: async (user, team) => (await sql`SELECT FROM members WHERE name = ${user} AND team = ${team}`).length > 0,
});
