// Builds the web console into static files that the dispatcher serves. The console loads the SDK from `trunkline.js`,
// like any other page. It loads nothing on demand, because a browser does not repeat an import that failed during a
// restart. All URLs are relative, so the console works under any path.
import { cpSync, readFileSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { build } from 'esbuild';

const root = join(dirname(fileURLToPath(import.meta.url)), '..');
const source = join(root, 'console', 'src');
const outdir = join(root, 'dispatcher', 'dist', 'web', 'console');
const common = { outdir, bundle: true, minify: true, format: 'esm', target: 'es2022', logLevel: 'warning' };

/** URLs of the modules that are not bundled, relative to `console/main.js`. */
const served = {
  '@trunkline/subscriber': '../trunkline.js',
  'trunkline/browser': '../trunkline.js',
  uplot: './uplot.js',
};

function importServedModules(bundler) {
  bundler.onResolve({ filter: /^(@trunkline\/subscriber|trunkline\/browser|uplot)$/ }, ({ path }) => ({
    path: served[path],
    external: true,
  }));
}

await build({
  ...common,
  entryPoints: [join(source, 'main.tsx')],
  jsx: 'automatic',
  jsxImportSource: 'preact',
  plugins: [{ name: 'served-modules', setup: importServedModules }],
});
await build({ ...common, entryPoints: { uplot: 'uplot', style: join(source, 'style.css') }, absWorkingDir: root });
for (const name of ['index.html', 'icon.svg']) cpSync(join(source, name), join(outdir, name));
// The dispatcher also serves the page one level higher, at its root path.
writeFileSync(join(outdir, 'root.html'), readFileSync(join(source, 'index.html'), 'utf8').replaceAll('="../', '="./'));
