// The pages that the site generates from the declarations of commands, metrics and fixed limits.
import assert from 'node:assert/strict';
import { join } from 'node:path';
import { test } from 'node:test';
import { pathToFileURL } from 'node:url';
import { failureCauses } from '../../../dispatcher/dist/core/failure-causes.js';
import { trunkline } from '../support/command.js';
import { filesUnder, read, root, rows } from './repository.js';

const load = (name: string) => import(pathToFileURL(join(root, 'scripts/reference', name)).href);
const { limitsIn, withLimits } = await load('limits.mjs');
const pages: Record<string, string> = await (await load('pages.mjs')).referencePages();
const matches = (text: string, pattern: RegExp) => [...text.matchAll(pattern)].map(([, found]) => found!);

test('the reference has the help of every command', async (t) => {
  const [overview, help] = [trunkline(t, ['--help']), trunkline(t, ['peek', '--help'])];
  assert.deepEqual([await overview.exited, await help.exited], [0, 0]);
  assert.deepEqual(matches(pages['commands.md']!, /^### (.+)$/gm), matches(overview.out, /^ {2}([a-z-]+) {2,}/gm));
  assert.ok(pages['commands.md']!.includes(help.out));
});

test('the reference has every metric that the code, the alerts or the dashboard name, and every cause', () => {
  const listed = rows(pages['metrics.md']!, /^`/).map(([name]) => name!.slice(1, -1));
  const code = filesUnder('dispatcher/src', '.ts')
    .filter((path) => path.endsWith('metrics.ts'))
    .map(read)
    .join('\n');
  const uses = ['alerts.yml', 'grafana.json'].map((name) => read(`docs/monitoring/${name}`)).join('\n');
  const names = [
    ...matches(code, /'(trunkline_\w+)'/g),
    ...matches(uses, /\b(trunkline_\w+?)(?:_bucket|_sum|_count)?\b/g),
    ...['commands_total', 'query_runs_total', 'source_standby_runners'].map((name) => `trunkline_${name}`),
    ...Object.keys(failureCauses),
  ];
  assert.ok(names.length > 100);
  assert.deepEqual(
    names.filter((name) => !listed.includes(name)),
    [],
  );
});

test('the fixed limits in the manual are current (regenerate them with npm run generate)', () => {
  const page = read('docs/limits.md');
  assert.equal(withLimits(page), page);
  assert.match(withLimits('<!-- limits -->\n'), /^\| Named groups per queue \| 10,000 \| Rejected \|$/m);
  assert.match(pages['limits.md']!, /^\| Answer of a token endpoint \| 1 MiB \| The token request fails\. \|$/m);
});

test('a limit takes its values from constants', () => {
  const limits = limitsIn({
    'python-sdk/src/a.py': '# @limit Wait | {seconds} | It\n# ends.\nWAIT = 90\n',
    'proto/src/units.ts': 'export const MIB = 1024 * 1024;\nconst MAX = 1;\n',
    'dispatcher/src/amqp/a.ts': [
      'const shares = {\n  all: 1 / 8,\n};',
      '/**\n * A reason.\n * @commonLimit Body | {bytes} or\n * {share shares.all} | Refused\n * @limit Part | {count MAX / 2} | Cut\n */',
      'export const MAX = 2 * MIB;',
    ].join('\n'),
  });
  assert.deepEqual(limits, [
    { area: 'AMQP', isCommon: true, cells: ['Body', '2 MiB or 1/8', 'Refused'] },
    { area: 'AMQP', isCommon: false, cells: ['Part', '1,048,576', 'Cut'] },
    { area: 'Python SDK', isCommon: false, cells: ['Wait', '90 s', 'It ends.'] },
  ]);
});

test('a limit with an unknown constant, an unknown format or a missing part is an error', () => {
  const reading = (tag: string) => () => limitsIn({ 'a.ts': `/** @limit ${tag} */\nconst MAX = 1;\n` });
  assert.throws(reading('Size | {count GONE} | Cut'), /a\.ts: the constant GONE has 0 values/);
  assert.throws(reading('Size | {metres} | Cut'), /a\.ts: cannot format \{metres\}/);
  assert.throws(reading('Size | {count}'), /a\.ts: write "@limit ITEM \| LIMIT \| EFFECT"/);
});
