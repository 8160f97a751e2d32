import assert from 'node:assert/strict';
import { join } from 'node:path';
import { test } from 'node:test';
import { CLEAN, succeed } from '../python/programs.js';
import { repository } from '../support/command.js';
import { InProcessDaemon } from '../support/in-process-daemon.js';
import { pushed } from '../support/pushed.js';
import { QUICK_RETRY } from '../support/quick-retry.js';
import { pythonTool, RELEASES, requires } from '../support/requirements.js';
import { buildRelease } from './versions.js';

const services = [
  { code: 1, keep: 'last' },
  { code: 2, keep: 'lastPerKey' },
  { code: 3, serves: 'calls', deadline: '1m' },
  { code: 4, serves: 'commands', deadline: '1m' },
  { code: 5, ...pushed },
  { code: 41, kind: 'queue', maxDeliveries: 3, retry: QUICK_RETRY, deadLetter: 42 },
  { code: 42, kind: 'queue' },
];

for (const release of RELEASES) {
  test(
    `the Python SDK of ${release} provides and uses every kind of service`,
    requires('git', 'git-history', 'python-tools'),
    async (t) => {
      const { root } = await buildRelease(release);
      const { address } = await InProcessDaemon.start(t, services, { dataDirectory: 'data', drain: '50ms' });
      const program = join(repository, 'test/src/released/every-kind.py');
      const env = { ...CLEAN, PYTHONPATH: join(root, 'python-sdk/src') };
      assert.deepEqual((await succeed(t, [pythonTool('python'), program, address], { env })).trim().split('\n'), [
        join(root, 'python-sdk/src/trunkline/__init__.py'),
        "stream ['ACME 1', 'ACME 2']",
        "table live {'apples': 3}",
        'call 5',
        'refused PARAMS_INVALID',
        "command ['key a, run 1', 'key a, run 1', 'key b, run 2']",
        'push for ada',
        'published 1 1 2',
        'dead letter bad, gone, 1',
        "jobs ['bad', 'good']",
        'blocking 9',
      ]);
    },
  );
}
