// Needs an idle machine, because the drill's load runs in real time.
import assert from 'node:assert/strict';
import { join } from 'node:path';
import { test } from 'node:test';
import { runScript } from '../support/command.js';
import { requires } from '../support/requirements.js';
import { REQUIREMENTS } from './system.js';

test('all workloads keep the nine promises while a dispatcher restarts', requires(...REQUIREMENTS), async (t) => {
  const options = ['--deployment', 'single', '--event', 'restart dispatcher'];
  const drill = runScript(t, [join(import.meta.dirname, 'main.js'), ...options]);
  assert.equal(await drill.exited, 0, drill.out + drill.err);
  assert.match(drill.out, /^restart dispatcher +0 +0 +[1-9]/m, 'no losses, no duplicates, and reported gaps');
  assert.equal(drill.out.match(/-command: \d+ sent, [1-9]\d* started/g)?.length, 3, 'commands ran on each interface');
  assert.equal(drill.out.match(/ runs, [1-9]\d* accepted outcomes/g)?.length, 2, 'healthy and blocked keys ran');
  assert.match(drill.out, /^teams: [1-9]\d* removals/m);
  assert.equal(drill.out.match(/^teams, .*: [1-9]\d* granted, [1-9]\d* refused/gm)?.length, 5, 'each kind of request');
});
