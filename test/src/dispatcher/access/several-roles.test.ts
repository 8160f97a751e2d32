import assert from 'node:assert/strict';
import { test } from 'node:test';
import {
  Access,
  type CredentialTools,
  type KeyDefinition,
  type Principal,
} from '../../../../dispatcher/dist/access/access.js';
import type { RoleDefinition } from '../../../../dispatcher/dist/access/role.js';
import { RoleTable } from '../../../../dispatcher/dist/access/role-table.js';
import { FilterCompiler } from '../../../../dispatcher/dist/filters/index.js';
import { simCredentials } from '../../sim/access.js';

function role(name: string, [from, to]: readonly [number, number], more: Partial<RoleDefinition> = {}): RoleDefinition {
  const codes = { subscribe: [{ from, to }], consume: [{ from, to }], provide: [], publish: [] };
  return { name, codes, admin: [], filter: '', ...more };
}

const roles = [
  role('eu', [1, 10], { filter: 'tag == "eu" // a comment', admin: ['queues'] }),
  role('us', [5, 15], { filter: 'tag == "us"', amqp: [{ vhost: 'a', configure: '', write: '^in$', read: '^one' }] }),
  role('open', [15, 20], { admin: ['view'], amqp: [{ vhost: 'a', configure: '', write: '', read: '^two' }] }),
];
const table = new RoleTable(roles);

test('several roles allow what any of them allows, and unknown role names are ignored', () => {
  const united = table.find(['us', 'offline_access', 'open', 'eu', 'us'])!;
  assert.equal(united.name, 'eu, open, us');
  assert.ok(united.allowsAll('subscribe', 1, 20) && !united.allows('subscribe', 21) && !united.allows('publish', 1));
  assert.deepEqual([united.may('view'), united.may('queues'), united.may('kick')], [true, true, false]);
  assert.deepEqual(
    ['one', 'two', 'three'].map((name) => united.allowsIn('a', 'read', name)),
    [true, true, false],
  );
  assert.ok(united.allowsIn('a', 'write', 'in') && !united.allowsIn('a', 'configure', 'in') && !united.mayEnter('b'));
  assert.equal(table.find(['offline_access']), undefined);
});

test('a role filter is lifted only by a role that grants the same service without a filter', () => {
  const united = table.find(['eu', 'us', 'open'])!;
  assert.equal(united.filterFor('subscribe', 1), roles[0]!.filter);
  assert.equal(united.filterFor('consume', 12), 'tag == "us"');
  assert.equal(united.filterFor('subscribe', 15), '');
  assert.equal(united.adminFilter, roles[0]!.filter);
  const either = new FilterCompiler().acquire(united.filterFor('subscribe', 7));
  assert.deepEqual(
    ['eu', 'us', 'asia'].map((tag) => either.matches({ tag, key: '', attrs: {}, body: undefined })),
    [true, true, false],
  );
});

test('a reload applies to all roles that a JWT names, including a role that the reload adds', async () => {
  const verify = async () => ({ name: 'ada', role: ['eu', 'us'], expires: undefined });
  const tools: CredentialTools = { ...simCredentials, verify };
  const jwt = {
    algorithms: [],
    keys: '',
    issuer: undefined,
    audience: undefined,
    role: 'roles',
    roles: roles.map(({ name }) => name),
  };
  const access = (defined: RoleDefinition[]) =>
    new Access({ roles: defined, tokens: [], jwt, anonymous: undefined }, [], tools);
  const principal = (await access(roles.slice(0, 1)).identify('eyJa.b.c')) as Principal;
  assert.equal(principal.role.name, 'eu');
  assert.equal(access(roles).recheck(principal)?.role.name, 'eu, us');
  assert.equal(access(roles.slice(2)).recheck(principal), undefined);
});

test('a client whose token an open dispatcher has ignored logs in again, instead of becoming anonymous', () => {
  const open = new Access(undefined, [], simCredentials);
  const closed = new Access({ roles, tokens: [], jwt: undefined, anonymous: 'open' }, [], simCredentials);
  const [bare, withToken] = ['', 'a-token'].map((token) => open.identify(token) as Principal);
  assert.equal(closed.recheck(bare!)?.role.name, 'open');
  assert.equal(closed.recheck(open.recheck(withToken!)!), undefined);
});

test('a client whose key an open dispatcher has ignored logs in again only if keys have roles', () => {
  const shown = { key: new Uint8Array(32), proof: new Uint8Array(), nonce: new Uint8Array() };
  const open = new Access(undefined, [], simCredentials);
  const client = open.recheck(open.identify('', shown) as Principal)!;
  const after = (keys: KeyDefinition[]) =>
    new Access({ roles, tokens: [], keys, jwt: undefined, anonymous: 'open' }, [], simCredentials).recheck(client);
  assert.equal(after([])?.role.name, 'open');
  assert.equal(after([{ name: 'feed', role: 'eu', key: 'a-key' }]), undefined);
});
