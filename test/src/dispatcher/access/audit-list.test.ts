import assert from 'node:assert/strict';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { AuditTrail } from '../../../../dispatcher/dist/access/audit.js';
import { startDaemon } from '../../support/cli-daemon.js';
import { until } from '../../support/wait.js';
import { namedToken, SecuredDaemon } from './secured-daemon.js';

const as = (name: string, role = name) => ({ session: 1, name, role, address: '10.0.0.1' });

test("expiries, denials and a backend's invalidations never displace an operator's action", async (t) => {
  const access = { roles: { operator: { admin: ['queues'] } }, tokens: [namedToken('operator')] };
  const daemon = await SecuredDaemon.start(t, [{ code: 1, kind: 'queue' }], { access });
  assert.equal((await daemon.act('operator', { do: 'purge', code: 1 })).status, 200);
  const { audit } = daemon.local.dispatcher.core;
  for (let index = 0; index < 3000; index++) {
    audit.note(as(`user ${index}`, 'customer'), 'subscribe', '7', 'FORBIDDEN');
    audit.noteAction(as(`user ${index}`, 'customer'), 'purge', '1', 'FORBIDDEN');
    audit.noteRefusedLogin(`user ${index}`, '10.0.0.2', 'UNAUTHENTICATED', 'expired');
    audit.noteAction(as('backend'), 'invalidate', String(index), 'ok');
  }
  const { audited } = daemon;
  assert.deepEqual(
    [audited.length, audited[0], audited.at(-1)],
    [2000, 'operator | purge | 1 | ok', 'backend | invalidate | 2999 | ok'],
  );
});

test('the audit file escapes control characters', () => {
  const lines: string[] = [];
  const audit = new AuditTrail(Date.now, (line) => void lines.push(line));
  const name = 'a\u001b[2J\u007f\u009b\u202eb';
  audit.noteRefusedLogin(name, '10.0.0.1', 'UNAUTHENTICATED', 'unknown token');
  assert.match(lines[0]!, /^[ -~]+\n$/);
  assert.equal(JSON.parse(lines[0]!).target, name);
});

test('a reload by SIGHUP is audited with its result', { skip: process.platform === 'win32' }, async (t) => {
  const daemon = await startDaemon(t, { services: [], access: { roles: {}, audit: { file: 'audit.log' } } });
  const entries = () =>
    readFileSync(join(daemon.folder, 'audit.log'), 'utf8')
      .split('\n')
      .slice(0, -1)
      .map((line) => JSON.parse(line))
      .map(({ name, action, result }) => `${name} ${action} ${result}`);
  daemon.process.child.kill('SIGHUP');
  await until(() => entries().length === 1, 'the reload is audited');
  writeFileSync(daemon.file, '{');
  daemon.process.child.kill('SIGHUP');
  await until(() => entries().length === 2, 'the refused reload is audited');
  assert.deepEqual(entries(), ['SIGHUP reload ok', 'SIGHUP reload CONFIG_INVALID']);
});
