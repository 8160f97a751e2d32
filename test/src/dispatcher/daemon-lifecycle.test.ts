import assert from 'node:assert/strict';
import { readdirSync, readFileSync, readlinkSync } from 'node:fs';
import { createServer } from 'node:net';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { type ConfigurationInput, Daemon } from '@trunkline/dispatcher';
import { silentLog } from '@trunkline/proto/internal';
import { Parts } from '../../../dispatcher/dist/daemon/parts.js';
import { watchEventLoop } from '../../../dispatcher/dist/http/event-loop-monitor.js';
import { temporaryFolder } from '../support/cli-daemon.js';
import { requires } from '../support/requirements.js';
import { until } from '../support/wait.js';

function descriptors(): string[] {
  return readdirSync('/proc/self/fd').flatMap((fd) => {
    try {
      return readlinkSync(`/proc/self/fd/${fd}`);
    } catch {
      return [];
    }
  });
}

const settings = (amqp = '127.0.0.1:0'): ConfigurationInput => ({
  listen: ['tcp://127.0.0.1:0'],
  http: '127.0.0.1:0',
  amqp: { address: amqp },
  dataDirectory: 'data',
  log: { level: 'error' },
  access: { anonymous: 'all', roles: { all: { subscribe: [1] } }, audit: { file: 'audit.log' } },
  services: [{ code: 4001, kind: 'queue' }],
});

/** Runs a cycle once, so that Node.js opens what it keeps, and checks that two more cycles leave nothing open. */
async function assertNoLeak(t: TestContext, cycle: (directory: string) => Promise<void>): Promise<void> {
  const directory = temporaryFolder(t);
  await cycle(directory);
  const [before, exitListeners] = [descriptors().length, process.listenerCount('exit')];
  for (let round = 0; round < 2; round++) await cycle(directory);
  assert.deepEqual(
    descriptors().filter((path) => path.startsWith(directory)),
    [],
  );
  await until(() => descriptors().length <= before, 'all descriptors are closed');
  assert.equal(process.listenerCount('exit'), exitListeners);
}

test('starting, reloading and stopping a daemon leaks no descriptor', requires('linux'), (t) =>
  assertNoLeak(t, async (directory) => {
    const daemon = await Daemon.start({ configuration: settings(), directory });
    await fetch(`${daemon.httpAddress}/api/status`, {
      headers: { authorization: 'Bearer wrong', connection: 'close' },
    });
    await daemon.reloadOrThrow();
    await daemon.stop();
    assert.notEqual(readFileSync(join(directory, 'audit.log'), 'utf8'), '');
  }),
);

test('a start that fails at its last listener closes everything that it has opened', requires('linux'), async (t) => {
  const other = createServer();
  await new Promise<void>((resolve) => other.listen(0, '127.0.0.1', resolve));
  t.after(() => other.close());
  const configuration = settings(`127.0.0.1:${(other.address() as { port: number }).port}`);
  await assertNoLeak(t, (directory) =>
    assert.rejects(Daemon.start({ configuration, directory }), { code: 'ADDRESS_IN_USE' }),
  );
});

test('parts close in reverse order, also after one of them has failed', async () => {
  const events: string[] = [];
  const parts = new Parts({ ...silentLog, error: () => events.push('logged') });
  parts.add({ close: () => events.push('first') });
  parts.add({ close: () => Promise.reject(new Error('stuck')) });
  parts.add({ close: () => events.push('last') });
  await parts.close();
  await parts.close();
  assert.deepEqual(events, ['last', 'logged', 'first']);
});

test('every listener of the event-loop monitor sees a stall', async (t) => {
  const longest = [0, 0];
  for (const index of longest.keys()) {
    t.after(
      watchEventLoop((delayMs) => {
        longest[index] = Math.max(longest[index]!, delayMs);
      }),
    );
  }
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 150);
  await until(() => longest.every((delayMs) => delayMs >= 90), 'both listeners report the stall');
});
