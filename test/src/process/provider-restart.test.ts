// The dispatcher automatically resubscribes, once per stream, to a provider that restarts without state.

import { join } from 'node:path';
import { test } from 'node:test';
import { temporaryFolder } from '../support/cli-daemon.js';
import { restartDynamic, restartStatic } from './fixtures/provider-restarts.js';

test('restores subscriptions when a dynamic provider is killed and restarted', () => restartDynamic(2, '300ms'));

test('detects a restarted provider without a probe (rule 6)', () => restartDynamic(2, '10m'));

test('restores subscriptions when a static provider is killed and restarted', () => restartStatic(2));

test('restores subscriptions when a provider restarts on an IPC path with a leftover socket file', async (t) => {
  const folder = temporaryFolder(t);
  await restartStatic(2, `ipc://${join(folder, 'p.sock')}`);
});
