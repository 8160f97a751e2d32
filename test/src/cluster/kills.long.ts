import { test } from 'node:test';
import { requires } from '../support/requirements.js';
import { killNodesUnderLoad } from './kills.js';

test(
  'no confirmed message is lost and no acknowledged message is redelivered in 50 node kills under load',
  requires('nats-server'),
  async (t) => {
    t.diagnostic(await killNodesUnderLoad({ rounds: 50, delayed: 10_000, due: [30_000, 90_000] }, true));
  },
);
