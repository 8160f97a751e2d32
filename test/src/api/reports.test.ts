import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { test } from 'node:test';
import { promisify } from 'node:util';
import { filesUnder, read, root, withoutComments } from '../docs/repository.js';
import { assertAccepted } from '../released/manual/differences.js';
import { registryEnvironment } from '../support/registry.js';
import { requires } from '../support/requirements.js';
import { incompatible, reportLines, subjectOf } from './compatibility.js';

/** These interfaces extend a class with private members. Only a subclass can implement one, and inherits new methods. */
const INHERITED = [
  'requires publisher.TypedProvider',
  'requires subscriber.TypedConsumer',
  'requires subscriber.TypedQueueMessage',
];
const PACKAGES = ['proto', 'dispatcher', 'publisher-sdk', 'subscriber-sdk', 'contract'];
const IMPORT = /import [^;]*? from '@?trunkline\/|import\('@?trunkline\/.*/g;

/** Returns the exports of a report that are not among the words, except for the types that the others need. */
function undocumented(report: readonly string[], words: ReadonlySet<string>): string[] {
  const namesIn = (line: string) => [...line.matchAll(/(?<![\w.])[a-z_]+\.\w+/g)].map(([name]) => name);
  const facts = report.map((line) => ({ line, name: namesIn(line)[0]!, uses: namesIn(line).slice(1) }));
  const short = (name: string) => name.split('.')[1]!;
  const needed = new Set(facts.map(({ name }) => name).filter((name) => words.has(short(name))));
  for (const name of needed)
    for (const fact of facts) if (fact.name === name) for (const used of fact.uses) needed.add(used);
  const unexplained = facts.filter(({ line, name, uses }) => {
    if (words.has(short(name))) return false;
    if (/^value |^reexport \S+ typeof /.test(line)) return true;
    return !needed.has(line.startsWith('reexport ') ? uses[0]! : name);
  });
  return [...new Set(unexplained.map(({ name }) => name))];
}

test('every declaration of the last release still exists and type-checks', async () => {
  const failures = new Map<string, string>();
  for (const [line, error] of await incompatible(reportLines('released.txt')))
    if (!INHERITED.includes(subjectOf(line))) failures.set(subjectOf(line), `${line}\n${error}`);
  assertAccepted('api', { failures });
});

test('the compatibility check reports each kind of breaking change', async () => {
  const broken = [
    'value dispatcher.removedFunction: () => void',
    'value dispatcher.DaemonOptions: Function',
    'value dispatcher.runDaemon: () => Promise<void>',
    'member dispatcher.Daemon#removedMethod: () => void',
    'member dispatcher.Daemon#file: string',
    'member dispatcher.Daemon#stop: () => string',
    'member publisher.Provider#subscriptionsOf: (p0: number | string) => number',
    'field dispatcher.DaemonOptions#removedOption?: string',
    'field dispatcher.DaemonOptions#log?: string',
    'field dispatcher.DaemonOptions#file: number',
    'requires dispatcher.DaemonOptions: never',
    'alias subscriber.ClientState: "closed" | "removed"',
    'reexport subscriber.RemovedType: dispatcher.StopReport',
    'reexport subscriber.removedValue: typeof dispatcher.runDaemon',
  ];
  const found = await incompatible(['member publisher.Provider#subscriptionsOf: (p0: number) => number', ...broken]);
  assert.deepEqual([...found.keys()].sort(), broken.sort());
});

test('api/current.txt matches the built declarations', requires('typescript-5'), async () => {
  const { stdout } = await promisify(execFile)(process.execPath, ['scripts/api/report.mjs'], {
    cwd: root,
    env: registryEnvironment(),
  });
  assert.deepEqual(
    stdout.split('\n'),
    read('api/current.txt').split(/\r?\n/),
    'the public API changed: npm run generate',
  );
});

test('api/current.txt can be recorded as a release', async () => {
  assert.deepEqual([...(await incompatible(reportLines('current.txt')))], []);
});

test('every public export is in the manual or the examples, or is a type that one of those needs', () => {
  const pages = [
    ...filesUnder('docs', '.md').filter((path) => !path.includes('/internals/')),
    ...['README.md', ...PACKAGES.map((folder) => `${folder}/README.md`)],
  ];
  const programs = ['examples', 'cli/init', 'cli/templates'].flatMap((folder) =>
    ['.mjs', '.ts', '.tsx'].flatMap((ending) => filesUnder(folder, ending)),
  );
  const imports = [...pages, ...programs].flatMap((path) => read(path).match(IMPORT) ?? []);
  const spans = pages.flatMap((path) => read(path).match(/`[^`\n]+`/g) ?? []);
  const words = new Set([...imports, ...spans].join(' ').match(/\w+/g));
  assert.ok(words.has('defineContract'));
  assert.deepEqual(undocumented(reportLines('current.txt'), words), []);
});

test('an export counts as documented only by its name, or as a type that a documented one mentions', () => {
  const report = [
    'value a.open: (p0: a.Options) => a.Helper',
    'field a.Options#limits?: a.Limits',
    'field a.Limits#size?: number',
    'value a.Helper: Function',
    'value a.hidden: (p0: a.Unused) => void',
    'alias a.Unused: string',
    'reexport b.open: typeof a.open',
    'reexport b.Limits: a.Limits',
    'reexport b.renamed: typeof a.open',
  ];
  assert.deepEqual(undocumented(report, new Set(['open'])), ['a.Helper', 'a.hidden', 'a.Unused', 'b.renamed']);
});

test('a Dispatcher promises only its addresses, and none of the engine behind them', () => {
  const members = reportLines('current.txt').filter((line) => /^\w+ dispatcher\.Dispatcher\b/.test(line));
  assert.deepEqual(members.map(subjectOf), ['value dispatcher.Dispatcher', 'member dispatcher.Dispatcher#addresses']);
});

test('packages list their exports by name', () => {
  const sources = PACKAGES.flatMap((name) => filesUnder(`${name}/src`, '.ts'));
  // globals.ts exports nothing: the statement only includes its global declarations. An internal entry point
  // includes the public one.
  const wildcard = /^export (type )?\* from (?!'\.\/(globals|index)\.js')/m;
  assert.deepEqual(
    sources.filter((path) => wildcard.test(withoutComments(read(path)))),
    [],
  );
});
