import { test } from 'node:test';
import { requires } from '../support/requirements.js';
import { killNodesUnderLoad } from './kills.js';

test(
  'no confirmed message is lost and no acknowledged message is redelivered when each node is killed under load',
  requires('nats-server'),
  async (t) => {
    t.diagnostic(
      await killNodesUnderLoad({ rounds: 3, delayed: 500, due: [2000, 4000], recoveryPauseMs: 1000 }, false),
    );
  },
);
