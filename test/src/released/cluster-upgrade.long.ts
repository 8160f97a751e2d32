import { test } from 'node:test';
import { requires } from '../support/requirements.js';
import { upgradeUnderLoad } from './one-stop-upgrade.js';
import { buildRelease, current } from './versions.js';

const needs = requires('git', 'git-history', 'nats-server');
// The tests are skipped if the release cannot be built.
const released = needs.skip ? current : await buildRelease('1.5.0');

for (const signal of ['SIGTERM', 'SIGKILL'] as const) {
  test(
    `replicated nodes that get ${signal} lose no message in an upgrade, and roll back to their backup`,
    needs,
    async (t) => {
      t.diagnostic(`${await upgradeUnderLoad(released, { signal, rollsBack: true })} messages`);
    },
  );
}
