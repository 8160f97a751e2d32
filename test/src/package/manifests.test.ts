import assert from 'node:assert/strict';
import { test } from 'node:test';
import { filesUnder, read, root } from '../docs/repository.js';
import { requires } from '../support/requirements.js';
import { assertContents } from './contents.js';
import { NO_SCRIPTS, run } from './installation.js';

interface Manifest {
  readonly name: string;
  readonly version: string;
  readonly workspaces: readonly string[];
  readonly dependencies: Readonly<Record<string, string>>;
  readonly optionalDependencies?: Readonly<Record<string, string>>;
  readonly peerDependencies?: Readonly<Record<string, string>>;
  readonly exports?: Readonly<Record<string, { readonly default: string; readonly browser?: string }>>;
}
const manifest = (folder: string): Manifest => JSON.parse(read(`${folder}/package.json`));
const whole = manifest('.');
const parts = whole.workspaces.map((folder) => ({ folder, ...manifest(folder) }));
/** The entry points that do not depend on Node.js. */
const browserExports = [
  ...['./proto', './proto/errors'],
  ...['./publisher', './publisher/core', './subscriber', './subscriber/core', './react'],
  ...['', '/publisher', '/react', '/subscriber'].map((path) => `./contract${path}`),
];

test('the combined package has the same exports and dependencies as the workspace packages', () => {
  const exports = parts.flatMap(({ folder, name, exports = {} }) =>
    Object.entries(exports).map(([path, target]) => {
      const combined =
        folder === 'subscriber-sdk' && path === './react' ? path : name.replace('@trunkline', '.') + path.slice(1);
      const file = `${combined.slice(2).replaceAll('/', '-')}.js`;
      const types = target.default.replace('.', `./${folder}`).replace(/\.js$/, '.d.ts');
      const browser = browserExports.includes(combined) ? { browser: `./lib/browser/${file}` } : {};
      const server = path === './react' ? { 'react-server': `./lib/${file.replace('.js', '-server.js')}` } : {};
      const require = {
        ...(browser.browser && {
          browser: { module: browser.browser, default: `./lib/commonjs/browser/${file.replace('.js', '.cjs')}` },
        }),
        ...Object.fromEntries(['module', 'module-sync', 'bun', 'deno'].map((loader) => [loader, `./lib/${file}`])),
        default: `./lib/commonjs/${file.replace('.js', '.cjs')}`,
      };
      const forJest = browser.browser || combined === './dispatcher' ? { require } : {};
      return [combined, { types, ...server, ...forJest, ...browser, default: `./lib/${file}` }];
    }),
  );
  assert.deepEqual(whole.exports, { ...Object.fromEntries(exports), './package.json': './package.json' });
  for (const kind of ['dependencies', 'optionalDependencies', 'peerDependencies'] as const) {
    const needed = parts.flatMap((part) => Object.entries(part[kind] ?? {}));
    const others = needed.filter(([name]) => !name.startsWith('@trunkline/'));
    assert.deepEqual(whole[kind] ?? {}, Object.fromEntries(others), kind);
  }
});

test('each bundle exports the same names as the module of its workspace', async () => {
  const namesIn = async (path: string) => Object.keys(await import(new URL(`../../../${path}`, import.meta.url).href));
  for (const { folder, name, exports = {} } of parts) {
    for (const [path, targets] of Object.entries(exports)) {
      const bundles = whole.exports![name.replace('@trunkline', '.') + path.slice(1)] ?? whole.exports![path]!;
      for (const condition of ['default', 'browser'] as const) {
        const bundle = bundles[condition];
        if (bundle === undefined) continue;
        const module = `${folder}/${targets[condition] ?? targets.default}`;
        assert.deepEqual(await namesIn(bundle), await namesIn(module), bundle);
      }
    }
  }
});

test('all packages have the same version and license', () => {
  const versions = new Map(parts.map(({ name, version }) => [name, version]));
  for (const { folder, version, dependencies, peerDependencies } of parts) {
    assert.equal(version, whole.version, folder);
    assert.equal(read(`${folder}/LICENSE`), read('LICENSE'), folder);
    for (const [name, wanted] of Object.entries({ ...dependencies, ...peerDependencies }))
      assert.equal(wanted, versions.get(name) ?? wanted, folder);
  }
});

// install.test.ts checks the tarball of the combined package, which takes long to pack.
test(
  'the workspace tarballs contain the required and linked files, and no tests, sources or build artifacts',
  requires('npm'),
  async (t) => {
    const output = await run(t, root, 'npm', 'pack', '--dry-run', '--json', ...NO_SCRIPTS, '--workspaces');
    const packed = JSON.parse(output) as { name: string; size: number; files: { path: string }[] }[];
    assert.equal(packed.length, parts.length);
    for (const { name, size, files } of packed) {
      const { folder } = parts.find((part) => part.name === name)!;
      assertContents({ name, folder, size, paths: files.map(({ path }) => path) });
    }
  },
);

test('no type declaration cites a numbered rule of the protocol', () => {
  const declarations = parts.flatMap(({ folder }) => filesUnder(`${folder}/dist`, '.d.ts'));
  assert.ok(declarations.length > 100);
  assert.deepEqual(
    declarations.filter((path) => /\b(rules? |M-)\d/.test(read(path))),
    [],
  );
});

test('the other packages install and compile without the contract package', () => {
  for (const { folder, dependencies } of parts) assert.equal(dependencies?.['@trunkline/contract'], undefined, folder);
  const importsContract = (path: string) => /["'](@trunkline\/contract|[./]+contract\/dist)/.test(read(path));
  assert.deepEqual(filesUnder('dispatcher/dist', '.d.ts').filter(importsContract), []);
});
