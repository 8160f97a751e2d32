import assert from 'node:assert/strict';
import { test } from 'node:test';
import { call, defineContract, push, table, value } from '@trunkline/contract';
import { connect as connectProvider } from '@trunkline/contract/publisher';
import { connect } from '@trunkline/contract/subscriber';
import { Daemon } from '@trunkline/dispatcher';
import { pino } from 'pino';
import * as z from 'zod';
import { describeContract } from '../../../contract/dist/file.js';
import { quiet } from '../support/in-process-daemon.js';
import { SECRET, signWithSecret } from '../support/shared-secret.js';

const TOKEN = 'the-token-of-the-backend-in-this-test';
const body = z.string();
const Team = z.strictObject({ team: z.string() });
const member = value(1, { perUser: true, params: Team, body: z.boolean() });
const Lowercased = z.object({ team: z.string().toLowerCase() });
const desk = defineContract({
  member,
  report: call(2, { perUser: true, params: Team.extend({ page: z.int() }), body, authorize: member }),
  lowered: call(3, { params: Lowercased, body, authorize: member }),
  inbox: push(4, { params: Lowercased, body, authorize: member }),
  outdated: call(5, { params: Team, body, authorize: member }),
});

test('a handler serves only the scope about which the authorizer was asked', async (t) => {
  const access = { roles: { user: { subscribe: 'all' } }, jwt: { secret: SECRET, defaultRole: 'user' } };
  const contracts = [defineContract({ ...desk, outdated: call(5, { params: Team, body, public: true }) })];
  const configuration = { listen: ['tcp://127.0.0.1:0'], tokens: [TOKEN], access, contracts } as never;
  await using daemon = await Daemon.start({ configuration, log: pino({ enabled: false }) });
  const provider = await connectProvider(daemon.address, { ...quiet, token: TOKEN });
  const client = await connect(daemon.address, { ...quiet, token: signWithSecret({ sub: 'ada' }) });
  t.after(() => Promise.all([client.close(), provider.close()]));
  provider.on('error', () => {});
  provider.provide(desk.member, ({ params, respond }) => void respond(params.team === 'RED'));
  provider.provideCall(desk.report, ({ user, params }) => `${user} ${params.team}`);
  for (const service of [desk.lowered, desk.outdated]) provider.provideCall(service, ({ params }) => params.team);
  const params = { team: 'RED' };
  assert.equal((await client.request(desk.report, { params: { ...params, page: 1 } })).json(), 'ada RED');
  await assert.rejects(client.request(desk.report, { params: { team: 'red', page: 1 } }), { code: 'FORBIDDEN' });
  await assert.rejects(client.request(desk.lowered, { params }), /read the param "team" differently/);
  await assert.rejects(provider.push(desk.inbox, 'x', { params }), /read the param "team" differently/);
  await provider.push(desk.inbox, 'x', { params: { team: 'red' } });
  await assert.rejects(client.request(desk.outdated, { params }), /defined as "call authorized by 1"/);
  await Promise.all([client.close(), provider.close()]);
});

test('a program without a compiler is refused the same mistakes', () => {
  const exported =
    (authorizer: object, params?: object, more: object = { authorizer }) =>
    () =>
      describeContract(defineContract({ ...more, rows: table(2, { params, body, authorize: authorizer } as never) }));
  assert.throws(exported(value(1, { body: z.boolean() })), /authorize must be a value\(\) with perUser/);
  assert.throws(exported(value(1, { perUser: true, body })), /its body must be a boolean/);
  assert.throws(exported(member), /rows must require the param "team"/);
  assert.throws(exported(member, Team.partial()), /rows must require the param "team"/);
  assert.throws(exported(member, Team, {}), /the authorizer of rows is not in the contract/);
  const open = value(1, { perUser: true, params: z.record(z.string(), z.string()), body: z.boolean() });
  assert.throws(exported(open, Team), /an object with named fields/);
  assert.throws(() => call(1, { perUser: true, public: true }), /cannot be public, because it has perUser/);
});
