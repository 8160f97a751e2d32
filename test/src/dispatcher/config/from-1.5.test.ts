// The fixtures are valid in 1.5.0, and have every break that `check` can see.
import assert from 'node:assert/strict';
import { cpSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { type ConfigurationProblem, checkFiles } from '@trunkline/dispatcher/internal';
import { curveKeyPair } from '@trunkline/proto/zmq';
import { temporaryFolder } from '../../support/cli-daemon.js';
import { writeKeys } from '../../support/keys.js';

/**
 * A text on the line that is reported, the remedy in its message, and the edit that follows it. In the new text, `<1>` is
 * what the message has printed. The last item is the file to edit, if the report does not name it.
 */
type Fix = readonly [line: string, remedy: RegExp, before: string | RegExp, after: string, file?: string];

const variable = (name: string) => `\${${name}}`;

const OPEN_NATS: Fix = ['"nats"', /write "nats(:\/\/trunkline:\S+@)HOST:4222"/, '://nats.', '<1>nats.'];
const PUBLIC: Fix = ['"catalog": {', /or public: true/, '"catalog": {', '$& "public": true,'];
const REMOVED_LINE = /has been removed: .*delete this line/;

const APPLICATION: readonly Fix[] = [
  ['$BACKEND_TOKEN', /a variable is written \$\{NAME\}/, '$BACKEND_TOKEN', variable('BACKEND_TOKEN')],
  ['"restrict"', /delete the rule/, /"900": ".*"/, ''],
  ['!has(body.internal)', /declare the field/, '"properties": {', '$& "internal": {},', 'contract.json'],
  ['!has(attrs.internal)', /read (\S+) instead/, 'attrs.internal', '<1>'],
  ['"sha256"', /also in "tokens".*delete it there/, '"a-token-with-full-access", ', ''],
  ['"jwt"', /^[^;]+; add ("audience": false)/, '"jwt": {', '$& <1>,'],
  ['"jwt"', /as in ("roles": \[.+?\])/, '"jwt": {', '$& <1>,'],
  ['"jwksUrl"', /use (https)/, 'http://id.', '<1>://id.'],
  ['"jwksUrl"', /add ("issuer": ".+?")/, '"jwt": {', '$& <1>,'],
  ['"requireExpiry"', /delete this line, and write ("maxLifetime": "none")/, '"requireExpiry": false', '<1>'],
  ['"refresh_token"', /add ("dataDirectory": "data")/, '"listen"', '<1>, $&'],
  ['"truncatedBody"', REMOVED_LINE, /"truncatedBody".*/, ''],
  ['"earlierDate"', REMOVED_LINE, /"earlierDate".*/, ''],
  ['404', /write ("data")/, '404, "then": "accept"', '404, "then": <1>'],
  ['SHOP_PASSWORD', /write \/ as (%2F)/, variable('SHOP_PASSWORD'), '1234<1>5678'],
  ['"reports"', /add ("deadline": "30s")/, '"cache": "1m"', '$&, <1>'],
  ['"alerts"', /add ("params": .+?) with your names/, '"name": "alerts"', '$&, <1>'],
  ['"scores"', /such as ("type": "string")/, '"game": {}', '"game": { <1> }'],
  ['"trades"', /or (\{.+\}) to record streams only/, '"record": 5', '"record": <1>'],
  ['409', /write ("data")/, '409, "then": "accept"', '409, "then": <1>'],
  ['"messages"', /add ("account": "main") to the source "exchange"/, '"websocket"', '<1>, $&'],
  ['"lastPerKey"', /use ("sendHandler": "failover")/, '"sendHandler": "all"', '<1>'],
  ['"/search"', /remove "key"/, '"/items", "key": "/id"', '"/items"'],
  ['"/weather"', /define it with a schema/, '"body": true', '"body": { "type": "object" }', 'contract.json'],
  // Only the list of roles above lets a JWT read this service.
  PUBLIC,
];

/** Each second error exists only once the first has been corrected. */
const CLUSTERS: Record<string, readonly Fix[]> = {
  'open-cluster.jsonc': [['"listen"', /as in ("tokens": \[.+\])/, '"listen"', '<1>, $&'], OPEN_NATS],
  'curve-cluster.jsonc': [
    ['"listen"', /as in ("allowedKeysFile": "allowed.keys")/, '"curve": {', '$& <1>,'],
    OPEN_NATS,
    ['"nats"', /use (tls:\/\/) addresses/, 'nats://', '<1>'],
  ],
};

function copyFixtures(t: TestContext, variables: Record<string, string>): string {
  const folder = temporaryFolder(t);
  cpSync(new URL('../../../fixtures/configuration-1.5', import.meta.url), folder, { recursive: true });
  writeKeys(folder, { own: curveKeyPair(), allowed: [curveKeyPair().publicKey] });
  Object.assign(process.env, variables);
  t.after(() => {
    for (const name of Object.keys(variables)) delete process.env[name];
  });
  return folder;
}

const problemsOf = async (file: string, withoutSecrets = false) =>
  (await checkFiles([file], withoutSecrets))[0]!.problems;

function lineOf({ file, line }: ConfigurationProblem, configuration: string): string {
  return readFileSync(file ?? configuration, 'utf8').split('\n')[line! - 1]!;
}

for (const [name, fixes] of Object.entries({ 'application.jsonc': APPLICATION, ...CLUSTERS })) {
  test(`one run reports every line of ${name} that must change, and its remedies make the file valid`, async (t) => {
    const secret = 'a-secret-of-sufficient-length';
    const secrets = { BACKEND_TOKEN: secret, TRUNKLINE_TOKEN: secret, NATS_PASSWORD: secret };
    const folder = copyFixtures(t, { ...secrets, SHOP_PASSWORD: '1234/5678' });
    const file = join(folder, name);
    const left = new Set(await problemsOf(file));
    const edits = fixes.map(([line, remedy, before, after, target]) => {
      const problem = left.values().find((each) => lineOf(each, file).includes(line) && remedy.test(each.message));
      assert.ok(problem, `nothing reports ${line} with ${remedy}: ${JSON.stringify([...left], null, 1)}`);
      left.delete(problem);
      const path = target === undefined ? (problem.file ?? file) : join(folder, target);
      return { path, before, after: after.replace('<1>', () => remedy.exec(problem.message)![1]!) };
    });
    assert.deepEqual([...left], []);
    for (const { path, before, after } of edits) writeFileSync(path, readFileSync(path, 'utf8').replace(before, after));
    assert.deepEqual(await problemsOf(file), []);
  });
}

test('a secret that is not available hides no other line', async (t) => {
  const problems = await problemsOf(join(copyFixtures(t, {}), 'application.jsonc'), true);
  // Only the password itself cannot be checked.
  assert.equal(problems.length, APPLICATION.length - 1);
  assert.ok(problems.some(({ message }) => PUBLIC[1].test(message)));
});
