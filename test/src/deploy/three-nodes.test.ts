import { test } from 'node:test';
import { CONTAINERS, checkTakeover, composeContainers } from './three-nodes.js';

test('the Compose cluster starts from its own files and survives the loss of its home', CONTAINERS, () =>
  checkTakeover(composeContainers()),
);
