// The short form of `test-runners.long.ts`, with the parts of Jest, jsdom and Vue that matter to the package.
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { join } from 'node:path';
import { test } from 'node:test';
import { runInNewContext } from 'node:vm';
import { createElement } from 'react';
import { renderToString } from 'react-dom/server';
import { z } from 'zod';
import { root } from '../docs/repository.js';
import { requires } from '../support/requirements.js';
import { run } from './installation.js';

const program = `
import { createRequire } from 'node:module';
import { runInNewContext } from 'node:vm';
const { ref } = createRequire(process.cwd() + '/test/tools/')('@vue/reactivity');
globalThis.AbortController = class {
  signal = { addEventListener() {}, removeEventListener() {} };
  abort() {}
};
const { Daemon } = await import('trunkline/dispatcher');
const daemon = await Daemon.start({ configuration: { services: [{ code: 1, keep: 'lastPerKey' }], log: { level: 'error' } } });
const open = async (name) => ref(await (await import('trunkline/' + name)).connect(daemon.address)).value;
const [provider, client] = [await open('publisher'), await open('subscriber')];
provider.provideTable(1, (rows) => ref(rows).value.replace([['a', rows.params]]));
const table = ref(client.table(1, runInNewContext('Uint8Array.of(55)'))).value;
await table.ready();
console.log(table.get('a'), ref(client.subscribe(1)).value.state);
await Promise.all([client.close(), provider.close()]);
await daemon.stop();
`;

test(
  'the package works in Vue state, with a foreign AbortController and bytes of another realm',
  requires('vue'),
  async (t) => {
    assert.equal(await run(t, root, process.execPath, '--input-type=module', '--eval', program), '7 pending\n');
  },
);

for (const name of [
  'dispatcher',
  'publisher',
  'browser/subscriber',
  'contract-publisher',
  'browser/contract-subscriber',
]) {
  test(`the CommonJS entry point ${name} prefers the ES module, and works if require cannot load that`, () => {
    const file = join(root, `lib/commonjs/${name}.cjs`);
    const native = createRequire(file);
    const load = (loadEsModule: (path: string) => unknown) =>
      runInNewContext(`${readFileSync(file, 'utf8')}; module.exports`, {
        __filename: file,
        module: {},
        require: (path: string) => (path.endsWith('.js') ? loadEsModule(path) : native(path)),
      });
    assert.equal(load(native.resolve), join(root, `lib/${name}.js`));
    const { connect, Daemon } = load(assert.fail);
    assert.equal(typeof (connect ?? Daemon), 'function');
  });
}

for (const folder of ['commonjs', 'commonjs/browser']) {
  test(`the React entry points in ${folder} share one context`, () => {
    const load = (name: string) => createRequire(import.meta.url)(join(root, `lib/${folder}/copy-${name}.cjs`));
    const [plain, hooks, { defineContract, value }] = ['react', 'contract-react', 'contract'].map(load);
    const { price } = defineContract({ price: value(1, { body: z.number() }) });
    const Page = () => `${plain.useValue(1).status} ${hooks.useValue(price).status}`;
    for (const { TrunklineProvider } of [plain, hooks])
      assert.equal(renderToString(createElement(TrunklineProvider, {}, createElement(Page))), 'loading loading');
  });
}
