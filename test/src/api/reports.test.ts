import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { test } from 'node:test';
import { promisify } from 'node:util';
import { filesUnder, read, root, withoutComments } from '../docs/repository.js';
import { registryEnvironment } from '../support/registry.js';
import { requires } from '../support/requirements.js';
import { incompatible, reportLines, subjectOf } from './compatibility.js';

const { readReleases, nextSection } = await import(new URL('../../../scripts/api/released.mjs', import.meta.url).href);
const recorded: Map<string, Set<string>> = readReleases();
const releases = [...recorded.keys()];
const linesOf = (report: string) => (report === 'current' ? reportLines('current.txt') : [...recorded.get(report)!]);
const exceptions = reportLines('exceptions.txt');
/** These interfaces extend a class with private members. Only a subclass can implement one, and inherits new methods. */
const INHERITED = [
  'requires publisher.TypedProvider',
  'requires subscriber.TypedConsumer',
  'requires subscriber.TypedQueueMessage',
];
const mentions = (text: string, name: string) => new RegExp(`\`[^\`\n]*\\b${name}\\b[^\`\n]*\``).test(text);

let compiled: Promise<Map<string, string>> | undefined;

/** Returns the incompatible lines of a report. The reports have most lines in common, so they share one compilation. */
async function incompatibleIn(report: string): Promise<[line: string, error: string][]> {
  compiled ??= incompatible([...new Set([...releases, 'current'].flatMap(linesOf))]);
  const lines = new Set(linesOf(report));
  return [...(await compiled)].filter(([line]) => lines.has(line));
}

test('there is an API report for every release', () => {
  for (const release of ['2d09149', '974b0e0', '310997f1', 'c347545b', '1.1.0', '1.2.0', '1.3.0', '1.4.0', '1.5.0'])
    assert.ok(releases.includes(release), release);
});

test('recording a release adds only its differences, and leaves earlier releases unchanged', () => {
  const first = nextSection(new Map(), '1.0.0', '# comment\nkept\nremoved\n');
  const second = nextSection(readReleases(first), '1.1.0', 'added\r\nkept\r\n');
  assert.doesNotMatch(second, /kept/);
  assert.deepEqual(Object.fromEntries(readReleases(first + second)), {
    '1.0.0': new Set(['kept', 'removed']),
    '1.1.0': new Set(['kept', 'added']),
  });
  assert.throws(() => nextSection(readReleases(first), '1.0.0', ''), /already recorded/);
});

for (const release of releases) {
  test(`every declaration of release ${release} still exists and type-checks`, async () => {
    const allowed = exceptions.filter((line) => line.startsWith(release)).map((line) => line.slice(release.length + 1));
    const found = await incompatibleIn(release);
    assert.deepEqual(
      found
        .filter(([line]) => ![...INHERITED, ...allowed].includes(subjectOf(line)))
        .map(([line, error]) => `${line}\n${error}`),
      [],
    );
    assert.deepEqual(
      allowed.filter((subject) => !found.some(([line]) => subjectOf(line) === subject)),
      [],
      'api/exceptions.txt lists declarations that are compatible',
    );
  });
}

test('the compatibility check reports each kind of breaking change', async () => {
  const broken = [
    'value dispatcher.removedFunction: () => void',
    'value dispatcher.Queue: Function',
    'value dispatcher.runDaemon: () => Promise<void>',
    'member dispatcher.Daemon#removedMethod: () => void',
    'member dispatcher.Daemon#file: string',
    'member dispatcher.Daemon#stop: () => string',
    'member dispatcher.Dispatcher#kick: (p0: number | string) => boolean',
    'field dispatcher.DaemonOptions#removedOption?: string',
    'field dispatcher.DaemonOptions#log?: string',
    'field dispatcher.DaemonOptions#file: number',
    'requires dispatcher.DaemonOptions: never',
    'alias dispatcher.Overflow: "block" | "removed"',
    'reexport subscriber.RemovedType: dispatcher.Overflow',
    'reexport subscriber.removedValue: typeof dispatcher.runDaemon',
  ];
  const found = await incompatible(['member dispatcher.Dispatcher#kick: (p0: number) => boolean', ...broken]);
  assert.deepEqual([...found.keys()].sort(), broken.sort());
});

test('the upgrade notes mention every exception', () => {
  const versions = [...read('CHANGELOG.md').split('\n## '), read('docs/early-releases.md')];
  const notes = versions.flatMap((text) => text.split(/\n###? Upgrade notes/).slice(1)).join('\n');
  assert.deepEqual(
    exceptions.filter((line) => !mentions(notes, /\w+$/.exec(line)![0])),
    [],
  );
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

test('api/current.txt can be recorded as a release, and promises no new internal name', async () => {
  const lines = reportLines('current.txt');
  assert.deepEqual(await incompatibleIn('current'), []);
  const nameOf = (line: string) => subjectOf(line).split(' ')[1]!;
  const released = new Set(releases.flatMap((release) => linesOf(release).map(nameOf)));
  const internal = new Set([...read('api/current.txt').matchAll(/^# @internal (\S+)/gm)].map(([, name]) => name));
  const added = lines.map(nameOf).filter((name) => !released.has(name));
  assert.deepEqual(
    added.filter((name) => internal.has(name.split('#')[0])),
    [],
  );
});

test('every export is in the manual or is tagged as internal or deprecated', () => {
  const pages = [
    ...filesUnder('docs', '.md').filter((path) => !/internals|architecture/.test(path)),
    'proto/README.md',
  ];
  const manual = pages.map(read).join('\n');
  const report = read('api/current.txt');
  const tagged = new Set([...report.matchAll(/^# @\w+ (\S+)/gm)].map(([, name]) => name));
  const exported = new Set(
    [...report.matchAll(/^(?!#|reexport)\w+ ([\w$]+\.(?:payload\.)?\w+)/gm)].map(([, name]) => name!),
  );
  assert.ok(exported.has('subscriber.connect'));
  assert.deepEqual(
    [...exported].filter((name) => !tagged.has(name) && !mentions(manual, /\w+$/.exec(name)![0])),
    [],
  );
});

test('packages list their exports by name', () => {
  const sources = ['proto', 'dispatcher', 'publisher-sdk', 'subscriber-sdk', 'contract'].flatMap((name) =>
    filesUnder(`${name}/src`, '.ts'),
  );
  // globals.ts exports nothing: the statement only includes its global declarations.
  const wildcard = /^export (type )?\* from (?!'\.\/globals\.js')/m;
  assert.deepEqual(
    sources.filter((path) => wildcard.test(withoutComments(read(path)))),
    [],
  );
});
