import assert from 'node:assert/strict';
import { test } from 'node:test';
import { events, table, value } from '@trunkline/contract';
import * as z from 'zod';
import { ContractProvider } from '../../../../contract/dist/provider.js';
import { record } from '../../support/memory-system.js';
import { authorizer, COUNT, type Desk, MEMBER, NEWS, places, RED, TICKETS } from './desk.js';

const [params, body] = [z.object({ team: z.string() }), z.string()];
const member = value(MEMBER, { perUser: true, params, body: z.boolean() });

/** The options that a contract implies for each kind. */
const open = [
  { code: TICKETS, keep: 'lastPerKey', params: authorizer.params },
  { code: COUNT, keep: 'last', retry: true, params: authorizer.params },
  { code: NEWS, serves: 'events', retry: true, params: authorizer.params },
];

function deploy(desk: Desk, version: 'old' | 'new'): ContractProvider {
  const options = { params, body, ...(version === 'new' && { authorize: member }) };
  const provider = new ContractProvider(desk.provider());
  provider.on('error', () => {});
  provider.provideQuery(member, ({ user }) => user === 'token:ada');
  provider.provideQuery(table(TICKETS, options), () => [version], String);
  provider.provideQuery(value(COUNT, options), () => version);
  provider.provide(events(NEWS, options), ({ respond }) => void respond(version));
  return provider;
}

for (const [where, start] of places)
  for (const first of ['reload', 'deployment'])
    test(`open pages wait and recover when a ${first} adds an authorizer first, ${where}`, async () => {
      const desk = await start([authorizer, ...open]);
      const old = deploy(desk, 'old');
      const pagesOf = (user: string) => open.map(({ code }) => record(desk.client(user).subscribe(code, RED)));
      const [ada, eve] = [pagesOf('ada'), pagesOf('eve')];
      await desk.advance();
      const steps = [
        () => desk.reload([authorizer, ...open.map((each) => ({ ...each, authorize: 'member' }))]),
        () => void old.close().then(() => deploy(desk, 'new')),
      ];
      for (const step of first === 'reload' ? steps : steps.toReversed()) {
        step();
        await desk.advance(40_000);
      }
      const outcome = (lines: string[]) => [lines.find((line) => line.startsWith('end')), lines.join().includes('new')];
      assert.deepEqual(ada.map(outcome), Array(3).fill([undefined, true]), ada.join('\n'));
      assert.deepEqual(eve.map(outcome), Array(3).fill(['end FORBIDDEN', false]));
    });
