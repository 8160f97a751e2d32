// Builds the web console into static files that the dispatcher serves. The console loads the SDK from `/trunkline.js`,
// like any other page, and loads the chart library on demand.
import { cpSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { build } from 'esbuild';

const root = join(dirname(fileURLToPath(import.meta.url)), '..');
const source = join(root, 'console', 'src');
const outdir = join(root, 'dispatcher', 'dist', 'web', 'console');
const common = { outdir, bundle: true, minify: true, format: 'esm', target: 'es2022', logLevel: 'warning' };

await build({
  ...common,
  entryPoints: [join(source, 'main.tsx')],
  jsx: 'automatic',
  jsxImportSource: 'preact',
  alias: { '@trunkline/subscriber': '/trunkline.js', uplot: '/console/uplot.js' },
  external: ['/trunkline.js', '/console/uplot.js'],
});
await build({ ...common, entryPoints: { uplot: 'uplot', style: join(source, 'style.css') }, absWorkingDir: root });
for (const name of ['index.html', 'icon.svg']) cpSync(join(source, name), join(outdir, name));
