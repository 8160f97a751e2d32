import { test } from 'node:test';
import { requires } from '../support/requirements.js';
import { killNodesUnderLoad } from './kills.js';

test(
  'each of three nodes is killed under load: nothing confirmed is lost, nothing acknowledged comes again',
  requires('nats-server'),
  async (t) => {
    t.diagnostic(await killNodesUnderLoad({ rounds: 3, delayed: 500, due: [2000, 4000] }, false));
  },
);
