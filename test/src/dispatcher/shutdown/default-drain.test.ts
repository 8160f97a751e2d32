import assert from 'node:assert/strict';
import { test } from 'node:test';
import { command } from '@trunkline/subscriber/core';
import { CENTRE, CODE, standalone } from '../../support/topologies.js';

async function start() {
  const topology = await standalone({ serves: 'commands', deadline: '1m' }, { drain: undefined });
  const runs = await topology.provide(() => new Promise(() => {}));
  const state = { isStopped: false };
  const stop = () => {
    const dispatcher = topology.system.dispatchers.get(CENTRE)!;
    void dispatcher.stop().then(() => Object.assign(state, { isStopped: true }));
  };
  return { ...topology, runs, state, stop };
}

test('by default, a stopping dispatcher answers a command that takes 17 seconds', async () => {
  const { client, advance, runs, state, stop } = await start();
  const answer = command(client(), CODE).then((message) => message.text(), String);
  await advance(100);
  stop();
  await advance(17_000);
  assert.equal(state.isStopped, false);
  runs[0]!.respond('done', { final: true });
  await advance(500);
  assert.deepEqual([await answer, state.isStopped], ['done', true]);
});

test('a hung command holds the stop for at most 20 seconds', async () => {
  const { client, advance, state, stop } = await start();
  const outcome = command(client(), CODE).then(String, ({ code }) => code);
  await advance(100);
  stop();
  await advance(20_100);
  assert.equal(state.isStopped, true);
  await advance(10_000);
  assert.equal(await outcome, 'OUTCOME_UNKNOWN');
});

test('a dispatcher with nothing in progress stops at once', async () => {
  const { client, advance, state, stop } = await start();
  client();
  await advance(100);
  stop();
  await advance(100);
  assert.equal(state.isStopped, true);
});
