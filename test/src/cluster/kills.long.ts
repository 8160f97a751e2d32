import { test } from 'node:test';
import { requires } from '../support/requirements.js';
import { killNodesUnderLoad } from './kills.js';

test(
  '50 kills of nodes under load: nothing confirmed is lost, nothing acknowledged comes again',
  requires('nats-server'),
  async (t) => {
    t.diagnostic(await killNodesUnderLoad({ rounds: 50, delayed: 10_000, due: [30_000, 90_000] }, true));
  },
);
