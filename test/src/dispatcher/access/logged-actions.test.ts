import assert from 'node:assert/strict';
import { createHash } from 'node:crypto';
import { test } from 'node:test';
import { connect } from '@trunkline/subscriber';
import { InProcessDaemon, quiet } from '../../support/in-process-daemon.js';

test('the main log has every admin action with its author, but no denials or routine invalidations', async (t) => {
  const sha256 = createHash('sha256').update('token').digest('hex');
  const roles = { operator: { admin: ['queues', 'reload'] } };
  const services = [
    { code: 100, cache: '1m', deadline: '5s' },
    { code: 4001, kind: 'queue', storage: 'memory' },
  ];
  const access = { roles, tokens: [{ name: 'ada', role: 'operator', sha256 }] };
  const local = await InProcessDaemon.start(t, services, { access });
  const client = await connect(local.address, { ...quiet, token: 'token' });
  t.after(() => client.close());
  const run = (params: object) => client.request(0, { params });
  await client.queues.purge(4001);
  await client.queues.purge(4001);
  await assert.rejects(client.queues.purge(4002));
  await assert.rejects(run({ do: 'kick', session: 1 }), { code: 'FORBIDDEN' });
  await run({ do: 'invalidate', code: 100, params: { id: 1 } });
  await run({ do: 'invalidate', code: 100 });
  await run({ do: 'redrive', code: 4001, after: 6, until: 7 });
  await client.queues.redrive(4001);
  const lines = local.logged.filter(({ msg }) => msg === 'admin action');
  assert.deepEqual(
    lines.map(({ user, role, action, target, result }) => `${user} ${role}: ${action} ${target} ${result}`),
    [
      'ada operator: purge 4001 ok',
      'ada operator: purge 4001 ok',
      'ada operator: purge 4002 UNKNOWN_SERVICE',
      'ada operator: invalidate 100 ok',
      'ada operator: redrive 4001 filter "" sequence 7 ok',
      'ada operator: redrive 4001 filter "" ok',
    ],
  );
});
