import assert from 'node:assert/strict';
import { existsSync, readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { createProject } from '../contract/project.js';

const IMPORTS = `import { call, defineContract, table } from 'trunkline/contract';\nimport * as z from 'zod';\n`;
const moduleOf = (services: string, before = '') =>
  `${IMPORTS}${before}\nexport default defineContract({ ${services} });`;
const SHOP = moduleOf('orderETA: call(1, { body: z.int() }), from: table(2, { perUser: true, body: z.string() })');

function start(t: TestContext, libraries: string[] = [], manifest?: object) {
  const project = createProject(t, ['zod', ...libraries], manifest);
  project.write('shop.mjs', SHOP);
  return { ...project, read: (name: string) => readFileSync(join(project.cwd, name), 'utf8') };
}

test('writes the file and a Python module, and --check notices when either is out of date', async (t) => {
  const { exportContract, read, write, cwd } = start(t);
  const args = ['shop.mjs', 'out/shop.json', '--python', 'codes.py'];
  assert.equal((await exportContract(...args, '--check')).exit, 1);
  assert.ok(!existsSync(join(cwd, 'out')));
  assert.deepEqual(await exportContract(...args), { exit: 0, out: 'wrote out/shop.json\nwrote codes.py\n', err: '' });
  assert.deepEqual(Object.keys(JSON.parse(read('out/shop.json')).services), ['orderETA', 'from']);
  assert.match(read('codes.py'), /\nORDER_ETA: Final = 1 {2}# call\nFROM: Final = 2 {2}# table per user\n$/);

  write('out/shop.json', `\uFEFF${JSON.stringify(JSON.parse(read('out/shop.json')))}`);
  write('codes.py', read('codes.py').replaceAll('\n', '\r\n'));
  assert.equal((await exportContract(...args, '--check')).exit, 0, 'a formatter or editor changes nothing');

  write('shop.mjs', SHOP.replace('z.int()', 'z.number()'));
  const stale = await exportContract(...args, '--check');
  assert.equal(stale.exit, 1);
  assert.match(stale.err, /: out\/shop\.json must be exported again/);
  assert.equal((await exportContract(...args)).out, 'wrote out/shop.json\ncodes.py is up to date\n');
  assert.deepEqual(readdirSync(join(cwd, 'out')), ['shop.json']);
});

test('never overwrites a file that it has not written', async (t) => {
  const { exportContract, read, write } = start(t);
  write('trunkline.json', '{ "contracts": [] }');
  for (const args of [['trunkline.json'], ['shop.mjs'], ['shop.json', '--python', 'shop.mjs']]) {
    const { exit, err } = await exportContract('shop.mjs', ...args);
    assert.deepEqual([exit, /was not written by this command/.test(err)], [2, true]);
  }
  assert.deepEqual([read('trunkline.json'), read('shop.mjs')], ['{ "contracts": [] }', SHOP]);
});

/** Neither an enum nor an import without an extension runs on a Node.js that only strips types. */
function writeTypeScript(write: (name: string, text: string) => void) {
  write('codes.ts', 'export enum Code { Quote = 7 }');
  write('shop.ts', moduleOf('quote: call(Code.Quote)', `import { Code } from './codes';`));
}

for (const type of ['module', 'commonjs']) {
  test(`loads TypeScript with the tsx of a project of the type ${type}`, async (t) => {
    const { exportContract, read, write } = start(t, ['tsx'], { type });
    writeTypeScript(write);
    assert.equal((await exportContract('shop.ts', 'shop.json')).exit, 0);
    assert.equal(JSON.parse(read('shop.json')).services.quote.code, 7);
  });
}

test('names the cause if the module cannot be exported', async (t) => {
  const { exportContract, write, cwd } = start(t);
  writeTypeScript(write);
  write('named.mjs', SHOP.replace('export default', 'export const shop ='));
  write('twice.mjs', moduleOf('a: call(1), b: call(1)'));
  write('python.mjs', moduleOf('myCall: call(1), my_call: call(2)'));
  const cases = {
    'shop.ts': /cannot load shop\.ts: .*npm install --save-dev tsx/,
    'missing.ts': /missing\.ts does not exist/,
    'named.mjs': /export default defineContract/,
    'twice.mjs': /a and b have the code 1/,
    'python.mjs': /myCall and my_call are both MY_CALL/,
  };
  for (const [file, message] of Object.entries(cases)) {
    const { exit, err } = await exportContract(file, 'shop.json', '--python', 'codes.py');
    assert.equal(exit, 2, file);
    assert.match(err, message);
  }
  assert.ok(!existsSync(join(cwd, 'shop.json')));
});

test('warns of an undescribed schema, and exits although the module has left a timer', async (t) => {
  const { exportContract, write } = start(t);
  write('shop.mjs', moduleOf('at: call(1, { body: z.date().transform(String) })', 'setInterval(() => {}, 1000);'));
  const { exit, err } = await exportContract('shop.mjs', 'shop.json');
  assert.equal(exit, 0);
  assert.match(err, /warning: at\.body has no JSON Schema/);
});
