// Compares the current build with the last release on everything that its manual shows, including the excerpts that
// cannot run and the options that no example uses.
import assert from 'node:assert/strict';
import { cpSync, globSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { curveKeyPair } from '@trunkline/proto/zmq';
import { parse } from 'jsonc-parser';
import { CLEAN, succeed } from '../../python/programs.js';
import { temporaryFolder } from '../../support/cli-daemon.js';
import { runScript } from '../../support/command.js';
import { writeKeys } from '../../support/keys.js';
import { LAST_RELEASE, pythonTool, requires } from '../../support/requirements.js';
import { buildRelease, current, type Version } from '../versions.js';
import { assertAccepted } from './differences.js';
import { releasedBlocks, releasedFiles } from './samples.js';
import { compileSamples, type Errors } from './types.js';

const history = requires('git', 'git-history');

/** Returns what the release and the current build yield. */
async function ofBoth<T>(get: (version: Version) => T | Promise<T>): Promise<[before: T, now: T]> {
  return Promise.all([get(await buildRelease(LAST_RELEASE)), get(current)]);
}

async function outputOf(t: TestContext, { command }: Version, args: readonly string[]): Promise<string> {
  const running = runScript(t, [command, ...args]);
  await running.exited;
  assert.notEqual(running.out, '', running.err);
  return running.out;
}

/** Returns the samples that have an error which they did not have before. */
function newErrors(before: Errors, now: Errors): Map<string, string> {
  const failures = new Map<string, string>();
  for (const [name, known] of before) {
    const added = [...now.get(name)!].filter(([place]) => !known.has(place));
    if (added.length > 0) failures.set(name, added.map((error) => error.join(': ')).join('\n'));
  }
  return failures;
}

const removed = (before: readonly string[], now: readonly string[]) =>
  new Map(before.filter((name) => !now.includes(name)).map((name) => [name, 'no longer exists']));

const countValid = (errors: Errors) => [...errors.values()].filter(({ size }) => size === 0).length;

test(`the programs in the manual of ${LAST_RELEASE} compile against the current declarations`, history, async (t) => {
  const released = await buildRelease(LAST_RELEASE);
  const [before, now] = await ofBoth(({ root }) => compileSamples(t, released.root, root));
  assert.ok(countValid(before) > 80, `only ${countValid(before)} programs compile against the release`);
  assertAccepted('types', { failures: newErrors(before, now) });
  t.diagnostic(`${before.size} programs and excerpts, of which ${countValid(before)} have no error`);
});

/** Returns the configurations that a block can stand for, since most show only a part of a file. */
function formsOf(shown: object): object[] {
  const frame = { listen: ['tcp://127.0.0.1:7400'], dataDirectory: 'data', services: [{ code: 1 }, { code: 1001 }] };
  const api = { http: 'https://api.example', budget: '60/1m' };
  const poll = { name: 'api', path: '/', every: '1m' };
  return [
    shown,
    { services: [shown].flat().map((service) => ({ code: 1, ...service })) },
    { access: { roles: {}, ...shown } },
    { access: { roles: shown } },
    { cluster: { name: 'shop', node: 'a', nats: ['nats://127.0.0.1:4222'], ...shown } },
    { sources: { api: { ...api, ...shown } }, services: [{ code: 1, source: poll }] },
    { sources: { api }, services: [{ code: 1, source: { ...poll, ...shown } }] },
  ].map((members) => ({ ...frame, ...members }));
}

/** Writes the forms of each JSON block, and returns their files by the name of the block. */
function writeBlocks(folder: string, released: string): Map<string, string[]> {
  const blocks = releasedBlocks(released, ['json', 'jsonc']).map(({ name, code }, index) => {
    const files = formsOf(parse(/^(\s*\/\/.*\n)*\s*"/.test(code) ? `{${code}}` : code)).map((configuration, form) => {
      const file = join(folder, `${index}-${form}.json`);
      writeFileSync(file, JSON.stringify(configuration));
      return file;
    });
    return [name, files] as const;
  });
  return new Map(blocks);
}

test(`the configurations in the manual of ${LAST_RELEASE} pass trunkline check`, history, async (t) => {
  const { root } = await buildRelease(LAST_RELEASE);
  const samples = writeBlocks(temporaryFolder(t), root);
  const shipped = /^(config|deploy|examples|cli\/init|cli\/templates)\/(?!schema\/).*\.jsonc?$/;
  for (const path of releasedFiles(shipped).filter((path) => !/(contract|package|tsconfig)\.jsonc?$/.test(path)))
    samples.set(path, [join(root, path)]);
  const [before, now] = await ofBoth(async (version) => {
    const output = await outputOf(t, version, [
      'check',
      '--json',
      '--without-secrets',
      ...[...samples.values()].flat(),
    ]);
    const checked = JSON.parse(output) as { file: string; problems: { path: string; message: string }[] }[];
    return new Map(checked.map(({ file, problems }) => [file, new Map(problems.map((p) => [p.path, p.message]))]));
  });
  // An excerpt can lack what it refers to, so the form that fits best counts, and must get no further problem.
  const misfit = (file: string) =>
    [...before.get(file)!.values()].reduce((sum, message) => sum + (message.startsWith('unknown key') ? 100 : 1), 0);
  const forms = [...samples].map(
    ([name, files]) => [name, files.toSorted((a, b) => misfit(a) - misfit(b))[0]!] as const,
  );
  const bySample = (errors: Errors): Errors => new Map(forms.map(([name, file]) => [name, errors.get(file)!]));
  const valid = countValid(bySample(before));
  assert.ok(valid > 100, `only ${valid} configurations are valid for the release`);
  assertAccepted('configuration', { failures: newErrors(bySample(before), bySample(now)) });
  t.diagnostic(`${samples.size} configurations and excerpts, of which ${valid} have no problem`);
});

/** Lists the path of each option in a JSON Schema, and each of its named values as `PATH = VALUE`. */
function optionsOf(schema: unknown, path = '$'): string[] {
  if (typeof schema !== 'object' || schema === null) return [];
  return Object.entries(schema).flatMap(([key, value]) => {
    if (key === 'enum' || key === 'const') return [value].flat().map((each) => `${path} = ${JSON.stringify(each)}`);
    if (key === 'items') return optionsOf(value, `${path}[]`);
    if (key === 'additionalProperties') return optionsOf(value, `${path}.*`);
    if (key !== 'properties') return /^(\d+|anyOf|oneOf|allOf|then|else)$/.test(key) ? optionsOf(value, path) : [];
    return Object.entries(value).flatMap(([name, child]) => [
      `${path}.${name}`,
      ...optionsOf(child, `${path}.${name}`),
    ]);
  });
}

test(`every configuration option of ${LAST_RELEASE} exists, with its named values`, history, async (t) => {
  const [before, now] = await ofBoth(({ root }) =>
    optionsOf(JSON.parse(readFileSync(join(root, 'config/schema/trunkline.schema.json'), 'utf8'))),
  );
  assert.ok(before.includes('$.services[].keep = "lastPerKey"'));
  assertAccepted('option', { failures: removed(before, now) });
  t.diagnostic(`${new Set(before).size} options and values`);
});

test(`every command of ${LAST_RELEASE} exists, with its options`, history, async (t) => {
  const [before, now] = await ofBoth(async (version) => {
    const completions = await outputOf(t, version, ['completion', 'fish']);
    const options = completions.matchAll(/_from (\S+)' (?:-s \w )?-l (\S+)/g);
    return [...options].map(([, command, option]) => `${command} --${option}`);
  });
  assert.ok(before.includes('check --production'));
  assertAccepted('command', { failures: removed(before, now) });
  t.diagnostic(`${before.length} options`);
});

/** Prints the exports, which the Python guide names without exception, with their members and parameters. */
const PYTHON_NAMES = `
import inspect, trunkline

def show(name, value):
    print(name)
    if inspect.isfunction(value):
        for parameter in inspect.signature(value).parameters:
            print(f"{name}({parameter})")

for module in (trunkline, trunkline.sync):
    for export in module.__all__:
        name, value = f"{module.__name__}.{export}", getattr(module, export)
        show(name, value)
        for member in dir(value) if inspect.isclass(value) else ():
            if not member.startswith("_"):
                show(f"{name}.{member}", getattr(value, member))
`;

test(
  `every name of the Python SDK of ${LAST_RELEASE} exists`,
  requires('git', 'git-history', 'python-tools'),
  async (t) => {
    const [before, now] = await ofBoth(async ({ root }) => {
      const env = { ...CLEAN, PYTHONPATH: join(root, 'python-sdk/src') };
      return (await succeed(t, [pythonTool('python'), '-c', PYTHON_NAMES], { env })).trim().split('\n');
    });
    assert.ok(before.includes('trunkline.sync.push(params)'));
    assertAccepted('python', { failures: removed(before, now) });
    t.diagnostic(`${before.length} names`);
  },
);

test('1.5.0 accepts the configurations whose breaks `check` reports in one run', history, async (t) => {
  const folder = temporaryFolder(t);
  cpSync(join(current.root, 'test/fixtures/configuration-1.5'), folder, { recursive: true });
  writeKeys(folder, { own: curveKeyPair(), allowed: [] });
  const files = globSync(join(folder, '*.jsonc'));
  assert.equal(files.length, 3);
  const { command } = await buildRelease('1.5.0');
  const running = runScript(t, [command, 'check', '--without-secrets', ...files]);
  await running.exited;
  assert.equal(running.out.match(/ is valid$/gm)?.length, files.length, running.out);
});
