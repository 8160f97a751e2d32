import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { HeldRequest } from '../../../../dispatcher/dist/admin/views/authorization.js';
import type { Trouble } from '../../../../dispatcher/dist/admin/views/problems.js';
import { ask } from '../admin/operator.js';
import { type Desk, MEMBER, NEWS, places, RED, REPORT } from './desk.js';

const [[, start]] = places;

async function problemsOf({ server }: Desk): Promise<string[]> {
  const { items } = await ask<{ items: Trouble[] }>(server, { show: 'overview' });
  return items.filter(({ kind }) => kind === 'authorizer').map(({ severity, text }) => `${severity}: ${text}`);
}

async function heldOf({ server }: Desk): Promise<string[]> {
  const { items } = await ask<{ items: { authorization: HeldRequest[] }[] }>(server, { show: 'sessions' });
  return items
    .flatMap(({ authorization }) => authorization)
    .map(({ state, decision, reason }) => `${state} ${decision}: ${reason}`);
}

test('a session shows why its request waits or was refused, and an authorizer that is down is a problem', async () => {
  const desk = await start();
  desk
    .client('eve')
    .subscribe(NEWS, RED)
    .on('error', () => {});
  await desk.advance(1000);
  const decision = '{"team":"red","user":"token:eve"}';
  assert.deepEqual(await heldOf(desk), [`waiting ${decision}: the authorizer member has no provider`]);
  assert.deepEqual(await problemsOf(desk), []);
  await desk.advance(3000);
  assert.deepEqual(await problemsOf(desk), ['critical: the authorizer member has no provider, so 1 request waits']);
  desk.serveAuthorizer();
  await desk.advance();
  assert.deepEqual(await heldOf(desk), [
    `refused ${decision}: the authorizer member does not allow this user these params`,
  ]);
  assert.deepEqual(await problemsOf(desk), []);
  const [{ name, target, result }] = desk.server.dispatcher.core.audit.newest() as [never];
  assert.deepEqual([name, target, result], ['eve', `${NEWS} by member`, 'FORBIDDEN']);
});

test('an authorizer that keeps failing is a problem until it decides', async () => {
  const desk = await start();
  desk.serveData();
  let isDown = true;
  const provider = desk.provider();
  provider.on('error', () => {});
  provider.provide(MEMBER, ({ respond }) => void (isDown ? assert.fail('the database is down') : respond(true)));
  const call = () => desk.outcome(desk.client('ada').request(REPORT, RED), 4000);
  assert.deepEqual([await call(), await problemsOf(desk)], ['HANDLER_FAILED', []]);
  await call();
  assert.deepEqual(await problemsOf(desk), ['critical: the authorizer member has failed, so requests are refused']);
  isDown = false;
  assert.deepEqual([await call(), await problemsOf(desk)], ['report 1', []]);
});
