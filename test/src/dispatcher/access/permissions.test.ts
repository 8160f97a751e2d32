import assert from 'node:assert/strict';
import { createHash } from 'node:crypto';
import { test } from 'node:test';
import type { TrunklineError } from '@trunkline/proto';
import { connect } from '@trunkline/subscriber';
import { actions, views } from '../../../../dispatcher/dist/admin/index.js';
import { rights } from '../../../../dispatcher/dist/options/tables/access.js';
import { InProcessDaemon, quiet } from '../../support/in-process-daemon.js';

test('enforces admin permissions for every view and action over the protocol and HTTP, and audits each denial', async (t) => {
  // Define one role per permission, one role with all permissions and one with none.
  const roles = Object.fromEntries([...rights.map((right) => [right, [right]]), ['all', rights], ['none', []]]);
  const access = {
    roles: Object.fromEntries(Object.entries(roles).map(([name, admin]) => [name, { admin }])),
    tokens: Object.keys(roles).map((name) => ({
      name,
      role: name,
      sha256: createHash('sha256').update(name).digest('hex'),
    })),
  };
  const local = await InProcessDaemon.start(t, [{ code: 1 }], { access, http: '127.0.0.1:0' });
  const http = local.dispatcher.httpAddress!;
  const requests = [
    ...Object.entries(views).map(([name, { right }]) => ({ ask: { show: name }, right })),
    ...Object.entries(actions).map(([name, { right }]) => ({ ask: { do: name }, right })),
  ];
  let refused = 0;
  for (const [role, allowed] of Object.entries(roles)) {
    const client = await connect(local.address, { ...quiet, token: role });
    t.after(() => client.close());
    const headers = { authorization: `Bearer ${role}`, 'content-type': 'application/json' };
    for (const { ask, right } of requests) {
      const wanted = (allowed as readonly string[]).includes(right);
      const error = await client.request(0, { params: ask }).then(
        () => undefined,
        ({ code }: TrunklineError) => code,
      );
      // Any session may look up the names that its role can use.
      const isOpen = 'show' in ask && ask.show === 'codes';
      assert.equal(error !== 'FORBIDDEN', wanted || isOpen, `${role} ${JSON.stringify(ask)}: ${error}`);
      const answer =
        'show' in ask
          ? await fetch(`${http}/api/${ask.show}`, { headers })
          : await fetch(`${http}/api/do`, { method: 'POST', headers, body: JSON.stringify(ask) });
      assert.equal(answer.status !== 403, wanted, `${role} ${JSON.stringify(ask)}: ${answer.status}`);
      if (!wanted) refused += isOpen ? 1 : 2;
    }
    const metrics = await fetch(`${http}/metrics`, { headers });
    assert.equal(metrics.status, (allowed as readonly string[]).includes('metrics') ? 200 : 403, role);
    if (metrics.status === 403) refused++;
  }
  assert.equal(local.dispatcher.core.audit.results.get('FORBIDDEN'), refused);
  const unauthenticated = await fetch(`${http}/api/status`, { headers: { authorization: 'Bearer wrong' } });
  assert.equal(unauthenticated.status, 401);
  const [newest] = local.dispatcher.core.audit.newest();
  assert.equal(`${newest?.action} ${newest?.target} ${newest?.result}`, 'enter http UNAUTHENTICATED');
});
