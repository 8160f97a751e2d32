import { command, defineContract, push, queue, table, value } from 'trunkline/contract';
import * as z from 'zod/mini';
import en from 'zod/v4/locales/en.js';

z.config(en());

const text = (field: string) =>
  z.string().check(z.trim(), z.minLength(1, `Enter the ${field}.`), z.maxLength(100, `The ${field} is too long.`));

const team = z.int();
const Team = z.object({ team });
const Member = z.object({ team, name: text('name') });
const Order = z.object({ id: z.int(), item: z.string(), user: z.string(), status: z.enum(['placed', 'shipped']) });
const NewOrder = z.object({ team, item: text('item') });

// Decides who may use the services that name it in `authorize`.
const member = value(1100, { perUser: true, params: Team, body: z.boolean() });

export default defineContract({
  member,
  teams: table(1101, { perUser: true, body: z.object({ id: team, name: z.string() }) }),
  members: table(1102, { authorize: member, params: Team, body: z.object({ name: z.string() }) }),
  orders: table(1103, { authorize: member, params: Team, body: Order }),

  createTeam: command(1200, { perUser: true, params: z.object({ name: text('name') }), body: team, idempotent: true }),
  addMember: command(1201, { authorize: member, params: Member, idempotent: true }),
  removeMember: command(1202, { authorize: member, params: Member, idempotent: true }),
  place: command(1203, { authorize: member, perUser: true, params: NewOrder, idempotent: true }),

  inbox: push(1300, { perUser: true, body: z.object({ id: z.int(), text: z.string() }) }),
  ship: queue(4001, { body: z.extend(NewOrder, { user: z.string(), execution: z.string() }), deadLetter: 4002 }),
});
