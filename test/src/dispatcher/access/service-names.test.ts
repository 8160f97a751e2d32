import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Daemon } from '@trunkline/dispatcher';
import { silentLog } from '@trunkline/proto/internal';
import { connect as connectProvider } from '@trunkline/publisher';
import { connect } from '@trunkline/subscriber';
import { expectLines } from '../config/helpers.js';
import { errorsOf, load } from '../contracts/helpers.js';

const withRole = (role: object, services: object[] = []) => ({ services, access: { roles: { r: role } } });
const accessOf = (role: object, services?: object[]) => load(withRole(role, services)).configuration.access;

test('a role with names equals the role with their codes, so that cluster nodes agree', () => {
  const services = [
    { code: 7, name: 'log tails' },
    { code: 8, name: '__proto__' },
    { name: 'ship', deadLetter: 4002 },
  ];
  const named = {
    ...{ subscribe: ['price', 'log tails', 9, '20-29'], provide: ['__proto__'], invalidate: ['quote'] },
    ...{
      publish: ['ship'],
      consume: ['ship', 'ship-dead-letters'],
      restrict: { ['__proto__']: 'true', quote: 'false' },
    },
  };
  const coded = {
    ...{ subscribe: [1001, 7, 9, '20-29'], provide: [8], invalidate: [1004] },
    ...{ publish: [4001], consume: [4001, 4002], restrict: { 8: 'true', 1004: 'false' } },
  };
  assert.equal(JSON.stringify(accessOf(named, services)), JSON.stringify(accessOf(coded, services)));
});

test('the name of a range excludes the narrower entries in it, and rules by name and by code both apply', () => {
  const services = [
    { code: '1000-1010', name: 'others' },
    { code: '1-5000', name: 'rest' },
  ];
  const [role] = accessOf({ subscribe: ['others'], restrict: { 1000: 'false', others: 'true' } }, services)!.roles;
  const served = [
    { from: 1000, to: 1000 },
    { from: 1007, to: 1010 },
  ];
  assert.deepEqual(role!.codes.subscribe, served);
  assert.deepEqual(role!.restrictions, [
    { ...served[0], expression: 'false' },
    ...served.map((range) => ({ ...range, expression: 'true' })),
  ]);
});

test('an unknown or ambiguous name is an error', () => {
  const services = [{ code: 1, name: 'twin' }, { code: 2, name: 'twin', kind: 'queue' }, { code: 3 }];
  const role = {
    subscribe: ['prize', 'twin', '3', 'all', ''],
    invalidate: ['constructor'],
    restrict: { stok: 'true', twin: 'true', ship: 'true' },
  };
  expectLines(errorsOf(withRole(role, services)), [
    '$.access.roles.r.subscribe[0]: no service is named "prize"; did you mean "price"?',
    /subscribe\[1\]: the name "twin" belongs to \$\.services\[0\] \(line 1\) and \$\.services\[1\] \(line 1\); use their codes/,
    /subscribe\[2\]: must be a service code .*, not "3"/,
    /subscribe\[3\]: write "all" in place of the list/,
    /subscribe\[4\]: must be a service code .*, not ""/,
    /invalidate\[0\]: no service is named "constructor"; use a code/,
    /restrict\.stok: no service is named "stok"; did you mean "stock"/,
    /restrict\.twin: the name "twin" belongs to/,
    /restrict\.ship: 4001 is a queue/,
  ]);
  expectLines(errorsOf({ ...withRole({ subscribe: ['price'] }), contracts: ['lost.json'] }), [/does not exist/]);
});

test('codes, ranges and "all" keep their meaning if a service has such a name, with a warning', () => {
  const role = { subscribe: ['1001-1002', '30-39'], provide: 'all', restrict: { all: 'true', 1003: 'true' } };
  const services = [
    ...['1001-1002', 'all', '1003'].map((name, at) => ({ code: at + 1, name })),
    { code: '30-39', name: '30-39' },
  ];
  const { configuration, warnings } = load(withRole(role, services));
  assert.deepEqual(configuration.access, accessOf(role));
  expectLines(
    warnings.map(({ path, message }) => `${path}: ${message}`),
    [
      /subscribe\[0\]: "1001-1002" means a range of codes here, not the service of that name at \$\.services\[0\]/,
      /provide: "all" means all codes here/,
      /restrict\.all: "all" means all codes here/,
      /restrict\["1003"\]: "1003" means a code here/,
    ],
  );
});

test('an edge can share the roles of its central dispatcher', () => {
  const contracts = [{ file: 'shop.json', providers: [{ address: 'tcp://127.0.0.1:7500', kind: 'dispatcher' }] }];
  const role = { subscribe: ['price', 'place'], publish: ['ship'] };
  assert.deepEqual(load({ ...withRole(role), contracts }).configuration.access, accessOf(role));
});

test('permissions follow a name to another code, which a reload plan reports', async (t) => {
  const services = [
    { code: 1, name: 'open' },
    { code: 2, name: 'secret' },
  ];
  const access = { roles: { guest: { subscribe: ['open'], provide: 'all' as const } }, anonymous: 'guest' };
  const daemon = await Daemon.start({ configuration: { services, access, log: { level: 'error' } } });
  const provider = await connectProvider(daemon.address, { log: silentLog });
  const client = await connect(daemon.address, { log: silentLog });
  t.after(async () => {
    await Promise.all([provider.close(), client.close()]);
    await daemon.stop();
  });
  for (const code of [1, 2]) provider.provideCall(code, () => code);
  assert.equal((await client.request(1)).json(), 1);
  await assert.rejects(client.request(2), { code: 'FORBIDDEN' });
  const moves = async () => (await daemon.planReload()).effects!.filter(({ text }) => text.includes('moves from'));
  assert.deepEqual(await moves(), []);
  [services[0]!.code, services[1]!.code] = [2, 1];
  assert.deepEqual(await moves(), [
    { kind: 'warning', code: 2, text: 'the name "open" moves from 1 to 2, and the roles that use it follow' },
  ]);
  await daemon.reloadOrThrow();
  assert.equal((await client.request(2)).json(), 2);
  await assert.rejects(client.request(1), { code: 'FORBIDDEN' });
});
