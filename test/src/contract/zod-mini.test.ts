import assert from 'node:assert/strict';
import { mkdirSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { call, defineContract, value } from '@trunkline/contract';
import { describeContract } from '@trunkline/contract/internal/file';
import * as zod from 'zod';
import * as z from 'zod/mini';
import { bodyIdFor } from '../../../contract/dist/body-id.js';
import { isTransformed } from '../../../contract/dist/invalidation.js';
import { parseParams } from '../../../contract/dist/requests.js';
import { temporaryFolder } from '../support/cli-daemon.js';
import { repository, trunkline } from '../support/command.js';

const SERVICES = `
const item = z.string().check(z.trim(), z.minLength(1));
const Order = z
  .object({ id: z.int(), item, note: z.optional(z.nullable(item)), at: z.iso.datetime(), tags: z.array(z.enum(['a', 'b'])) })
  .register(z.globalRegistry, { description: 'An order' });
const Tree = z.object({ name: item, get children() { return z.array(Tree); } });
const Team = z.strictObject({ team: z.int() });
const member = value(6, { perUser: true, params: Team, body: z.boolean() });
export default defineContract({
  member,
  orders: table(1, { authorize: member, params: Team, body: Order }),
  quote: call(2, { params: z.object({ kg: z.prefault(z.number().check(z.positive()), 1) }), body: z.looseObject({ cents: z.int() }) }),
  place: command(3, { params: z.object({ item }), body: z.union([Order, z.null()]) }),
  inbox: push(4, { params: z.object({ room: z.uuid() }), body: Tree }),
  dated: value(5, { body: z.object({ at: z.date() }) }),
});`;

/** Exports the services from a working directory that has no zod. */
async function exportWith(t: TestContext, library: string) {
  const cwd = temporaryFolder(t);
  mkdirSync(join(cwd, 'shop/node_modules'), { recursive: true });
  symlinkSync(repository, join(cwd, 'shop/node_modules/trunkline'));
  symlinkSync(join(repository, 'node_modules/zod'), join(cwd, 'shop/node_modules/zod'));
  const imports = `import { call, command, defineContract, push, table, value } from 'trunkline/contract';
    import * as z from '${library}';`;
  writeFileSync(join(cwd, 'shop/contract.mjs'), imports + SERVICES);
  const command = trunkline(t, ['contract', 'shop/contract.mjs', 'contract.json'], { cwd });
  assert.equal(await command.exited, 0, command.err);
  return { file: readFileSync(join(cwd, 'contract.json'), 'utf8'), warnings: command.err };
}

/** Makes a schema look like one of a zod that is not installed. */
function ofOtherVersion<S extends z.ZodMiniType>(schema: S): S {
  Object.defineProperty(schema._zod, 'version', { value: { major: 4, minor: 0, patch: 99 } });
  return schema;
}

test('zod/mini and zod export the same file, with the same warnings', async (t) => {
  const [mini, full] = await Promise.all([exportWith(t, 'zod/mini'), exportWith(t, 'zod')]);
  assert.deepEqual(mini, full);
  assert.match(mini.warnings, /^[^\n]*dated\.body has no JSON Schema[^\n]*use z\.iso\.datetime\(\) instead\n$/);
  assert.equal(JSON.parse(mini.file).services.orders.body.description, 'An order');
});

test('a provider knows the body and the params of zod/mini as those of zod', () => {
  const mini = value(1, { params: z.object({ team: z.int() }), body: z.object({ id: z.int() }) });
  assert.notEqual(bodyIdFor(mini), 0);
  assert.equal(bodyIdFor(mini), bodyIdFor(value(1, { body: zod.object({ id: zod.int() }) })));
  assert.equal(isTransformed(mini), false);
  const params = z.object({ team: z.pipe(z.string(), z.transform(Number)) });
  assert.equal(isTransformed(call(2, { params })), true);
});

test('the converter of another version of zod is not used', () => {
  const contract = defineContract({ a: value(1, { body: ofOtherVersion(z.object({ id: z.int() })) }) });
  const warnings: string[] = [];
  assert.equal(describeContract(contract, (warning) => warnings.push(warning)).services.a!.body, true);
  assert.match(warnings.join(), /a\.body has no JSON Schema \(this schema of zod\/mini needs zod 4\.0\.99/);
  assert.equal(bodyIdFor(contract.a), 0);
});

test("a provider without a converter, as in a bundle, still checks an authorizer's scope", () => {
  const Team = ofOtherVersion(z.readonly(z.strictObject({ team: z.string() })));
  const authorize = value(1, { perUser: true, params: Team, body: z.boolean() });
  const params = z.object({ team: z.string().check(z.toLowerCase()), page: z.int() });
  const report = call(2, { authorize, params });
  assert.deepEqual(parseParams(report, { team: 'red', page: 1 }), { team: 'red', page: 1 });
  assert.throws(() => parseParams(report, { team: 'RED', page: 1 }), /read the param "team" differently/);
});
