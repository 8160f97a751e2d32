import assert from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import { connect } from '@trunkline/subscriber';
import { quiet } from '../../support/in-process-daemon.js';
import { SECRET, signWithSecret } from '../../support/shared-secret.js';
import { until } from '../../support/wait.js';
import { namedToken, SecuredDaemon } from './secured-daemon.js';

const member = {
  subscribe: [1, 2],
  invalidate: [1],
  restrict: { 2: 'params.id == claims.sub' },
  groups: ['team-*'],
  amqp: { '/': { configure: '^own' } },
  limits: { maxSessions: 5 },
};
const lesser = {
  services: { ...member, subscribe: [1] },
  invalidation: { ...member, invalidate: [2] },
  filtered: { ...member, filter: 'tag == "free"' },
  restricted: { ...member, restrict: { ...member.restrict, 1: 'params.free == true' } },
  groups: { ...member, groups: ['team-a'] },
  amqp: { ...member, amqp: { '/': { configure: '^own-a' } } },
  limited: { ...member, limits: { maxSessions: 4 } },
  operator: { admin: ['queues'] },
};
const greater = {
  same: member,
  admin: { subscribe: 'all', invalidate: 'all', groups: 'all', amqp: 'all', admin: ['queues'] },
};
const roles = { member, ...lesser, ...greater };
const tokens = Object.keys(roles).map((name) => namedToken(name));
const settings = (listed?: string[]) => ({
  access: { roles, tokens, jwt: { secret: SECRET, defaultRole: 'member', roles: listed } },
});
const start = (t: TestContext, listed?: string[]) =>
  SecuredDaemon.start(t, [{ code: 1 }, { code: 2 }], settings(listed));
const claiming = (role: string | string[]) => signWithSecret({ sub: 'ada', role });

for (const listed of [undefined, []]) {
  test(`the default role never replaces a role that allows less, ${listed ? 'with' : 'without'} a list`, async (t) => {
    const { local } = await start(t, listed);
    const logIn = (role: string | string[]) => local.dispatcher.authenticator.identify(claiming(role), 'test', '');
    for (const name of Object.keys(lesser)) {
      const found = await logIn([name, 'unknown']);
      assert.equal('code' in found && found.code, 'UNAUTHENTICATED', name);
      const remedy = name === 'operator' ? 'rename that role' : `add "${name}" to "access.jwt.roles"`;
      assert.match(String(local.logged.at(-1)!.reason), new RegExp(`claims the role "${name}".*; ${remedy}`));
    }
    for (const role of [...Object.keys(greater), 'unknown', ['services', 'admin'], ['services', 'member']]) {
      const found = await logIn(role);
      assert.equal('role' in found && found.role.name, 'member', String(role));
    }
  });
}

test('removing a lesser role from the list ends its sessions instead of promoting them', async (t) => {
  const daemon = await start(t, ['services']);
  await using client = await connect(daemon.local.address, { ...quiet, token: claiming('services') });
  client.on('error', () => {});
  await daemon.reload(settings([]));
  await until(() => client.state === 'closed', 'the client has closed');
});
