import assert from 'node:assert/strict';
import { dirname, join } from 'node:path';
import { test } from 'node:test';
import { silentLog } from '@trunkline/proto/internal';
import { connect } from '@trunkline/subscriber';
import { startDaemon } from '../support/cli-daemon.js';
import { GUNICORN, requires } from '../support/requirements.js';
import { until } from '../support/wait.js';
import { FROM_SOURCE, SDK, start } from './programs.js';

const REQUESTS = 20;

test("blocking clients and Django's queries share a gevent worker", requires('gevent'), async (t) => {
  const daemon = await startDaemon(t, { services: [{ code: '1-2' }, { code: 3, kind: 'queue', storage: 'memory' }] });
  const env = { ...FROM_SOURCE, ADDRESS: daemon.address, REQUESTS: String(REQUESTS) };
  const command = [GUNICORN, '-k', 'gevent', '-b', '127.0.0.1:0', '--no-control-socket', 'gevent_app'];
  const server = start(t, command, { cwd: join(SDK, 'tests'), env });
  const origin = () => /Listening at: (\S+) /.exec(server.err)?.[1];
  await until(() => origin() !== undefined, 'gunicorn listens');
  const get = async (number: number) => {
    const response = await fetch(`${origin()}/${number}`).catch(() => assert.fail(server.err));
    assert.equal(response.status, 200, server.err);
    assert.deepEqual(await response.json(), [number, number, number]);
  };
  await Promise.all(Array.from({ length: REQUESTS }, (_, number) => get(number)));
  process.kill(server.pid, 'SIGTERM');
  assert.equal(await server.exited, 0);
  assert.doesNotMatch(server.err, /Traceback|Warning|SIGKILL/);
});

for (const greenlet of ['hub', 'loop', 'other']) {
  test(
    `stop() answers a running call if a signal interrupts the ${greenlet} greenlet`,
    requires('gevent'),
    async (t) => {
      const daemon = await startDaemon(t, { services: [{ code: 1, serves: 'calls', deadline: '30s' }] });
      const python = [join(dirname(GUNICORN), 'python'), '-m', 'gevent.monkey'];
      const provider = start(t, [...python, 'tests/gevent_stop.py', daemon.address, greenlet], { env: FROM_SOURCE });
      await using client = await connect(daemon.address, { log: silentLog });
      const answer = client.request(1).then((message) => message.text(), String);
      await until(() => provider.ended !== undefined || provider.err !== '', 'the provider exits');
      assert.equal(provider.err, '');
      assert.equal(await provider.exited, 0);
      assert.equal(await answer, 'answered');
    },
  );
}

test('the blocking client names the remedy if gevent has not patched threads', requires('gevent'), async (t) => {
  const { address } = await startDaemon(t, { services: [{ code: 1 }] });
  const patch = 'from gevent import monkey; monkey.patch_all(thread=False)';
  const connect = 'threading.Thread(target=trunkline.sync.connect, args=sys.argv[1:]).start()';
  const source = `${patch}; import sys, threading, trunkline; ${connect}; threading.Event().wait()`;
  const program = start(t, [join(dirname(GUNICORN), 'python'), '-c', source, address], { env: FROM_SOURCE });
  await until(() => program.err.includes('\n'), 'the program logs a line');
  assert.match(program.err, /without thread=False/);
});
