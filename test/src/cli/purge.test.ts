import assert from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import amqp from 'amqplib';
import { startAmqp } from '../support/amqp-daemon.js';
import { trunklineInProcess } from '../support/in-process-command.js';
import { InProcessDaemon } from '../support/in-process-daemon.js';

function commandsAt(t: TestContext, address: string) {
  return async (args: readonly string[], input = '') => {
    const command = trunklineInProcess(t, [args[0]!, '--dispatcher', address, ...args.slice(1)], { input });
    return { exit: await command.exited, out: command.out, err: command.err };
  };
}

test('purge --filter deletes the matching messages, and never everything by mistake', async (t) => {
  const daemon = await InProcessDaemon.start(t, [{ code: 1, name: 'jobs', kind: 'queue' }], { dataDirectory: 'data' });
  const run = commandsAt(t, daemon.address);
  for (const key of ['acme', 'other']) await run(['publish', 'jobs', '--key', key], 'a\nb\n');
  const purge = (...args: string[]) => run(['purge', 'jobs', ...args]);
  for (const args of [['--dry-run'], ['--filter', ''], ['--filter', ' '], ['--filter='], ['--filter']])
    assert.equal((await purge(...args)).exit, 2, args.join(' '));
  assert.notEqual((await purge('--filter', '--dry-run')).exit, 0);
  const invalid = await purge('--filter', 'key ==');
  assert.deepEqual(
    [invalid.exit, /FILTER_INVALID/.test(invalid.err), /incomplete/.test(invalid.err)],
    [3, true, false],
  );
  const acme = ['--filter', 'key == "acme"'];
  assert.equal((await purge(...acme, '--dry-run')).out, '2 messages would be dropped, of 4 examined\n');
  assert.deepEqual(await purge(...acme), { exit: 0, out: '2 messages dropped, of 4 examined\n', err: '' });
  assert.deepEqual(JSON.parse((await purge(...acme, '--json')).out), {
    purged: 0,
    examined: 2,
    skipped: 0,
    remaining: 0,
  });
  assert.equal((await purge()).out, '2 messages dropped\n');
});

test('purge --filter reads the headers of AMQP messages, in all priorities', async (t) => {
  const { daemon, url } = await startAmqp(t);
  const connection = await amqp.connect(url);
  const channel = await connection.createConfirmChannel();
  await channel.assertQueue('jobs', { maxPriority: 2 });
  for (const priority of [0, 1, 2]) {
    for (const tenant of ['acme', 'other'])
      channel.sendToQueue('jobs', Buffer.from(`${tenant} ${priority}`), { priority, headers: { tenant } });
  }
  await channel.waitForConfirms();
  const { out } = await commandsAt(t, daemon.address)(['purge', 'jobs', '--filter', 'attrs.tenant == "acme"']);
  assert.equal(out, '3 messages dropped, of 6 examined\n');
  assert.equal((await channel.checkQueue('jobs')).messageCount, 3);
  const bodies: string[] = [];
  for (let job = await channel.get('jobs'); job; job = await channel.get('jobs')) bodies.push(String(job.content));
  assert.deepEqual(bodies, ['other 2', 'other 1', 'other 0']);
  await connection.close();
});
