import assert from 'node:assert/strict';
import { test } from 'node:test';
import { fileURLToPath } from 'node:url';
import { payload, singleMessage, Type } from 'trunkline/proto/internal';
import { read } from '../docs/repository.js';
import { cases } from './cases/index.js';
import { Monitor } from './monitor.js';
import { runCase } from './run-case.js';
import { conformance } from './suite.js';
import { messagesOf } from './wire.js';

const broken = fileURLToPath(new URL('drivers/broken.js', import.meta.url));

test('every case has its own name and cites requirements that exist', () => {
  const specification = read('proto/PROTOCOL.md');
  assert.equal(new Set(cases.map(({ name }) => name)).size, cases.length);
  for (const { name, rules } of cases) {
    assert.ok(rules.length > 0, `"${name}" cites no requirement`);
    for (const rule of rules) assert.ok(specification.includes(`M-${rule}**`), `"${name}" cites M-${rule}`);
  }
});

test('the guide gives the number of cases in each profile', () => {
  const rows = [...read('docs/internals/writing-an-sdk.md').matchAll(/^\| `(\w+):` \| (\d+) \|/gm)];
  const profiles = rows.flatMap(([, profile, count]) => Array.from({ length: Number(count) }, () => profile));
  assert.deepEqual(
    profiles,
    cases.map(({ name }) => name.split(':')[0]),
  );
});

test('a failed case is reported with its rules, reason and traffic, and sets the exit status', async () => {
  const { exit, output } = await conformance([
    '--only',
    'm-62',
    '--',
    process.execPath,
    broken,
    'takes every END for a completion',
  ]);
  assert.equal(exit, 1);
  assert.match(output, /^FAIL subscriber: treats an unknown end code as a failure \(M-62\)\n +expected "error"/);
  assert.match(output, /\| SDK -> dispatcher +REQUEST code=1001\n/);
  assert.match(output, /\n0 passed, 1 failed\n$/);
});

test('a driver that cannot start, exits or prints other text fails with that cause', async () => {
  const drivers: [string[], RegExp][] = [
    [['./no-such-driver'], /cannot start the driver: .*ENOENT/],
    [[process.execPath, '-e', 'console.error("no module"); process.exitCode = 3'], /status 3\n[\s\S]*no module/],
    [[process.execPath, '-e', 'console.log("starting")'], /not an event: starting/],
  ];
  for (const [command, cause] of drivers) {
    const { exit, output } = await conformance(['--only', 'M-31', '--', ...command]);
    assert.equal(exit, 1, output);
    assert.match(output, cause);
  }
});

test('a case is skipped if the SDK does not list its feature', async () => {
  const one = { name: 'optional', rules: [104], feature: 'unheard-of', run: () => assert.fail('the case ran') };
  const { result, reason } = await runCase(one, [process.execPath, broken, 'hides gaps'], 10_000);
  assert.deepEqual([result, reason], ['skipped', 'HELLO does not list the feature "unheard-of"']);
});

test('a selection without cases is a usage error, not a pass', async () => {
  const { exit, output } = await conformance(['--only', 'subscribber', '--', process.execPath]);
  assert.equal(exit, 2);
  assert.match(output, /^no case matches "subscribber"/);
});

test('the proxy names the rule that a batch violates', () => {
  const nonce = Uint8Array.of(1);
  const hello = singleMessage({ type: Type.HELLO }, payload.hello.encode({ nonce }));
  const [welcome] = messagesOf(singleMessage({ type: Type.WELCOME }, payload.welcome.encode({ nonce, credit: 1 })));
  const cancel = singleMessage({ type: Type.CANCEL });
  const violations: Record<string, Uint8Array[]> = {
    'M-1': [singleMessage({ type: Type.RESPONSE, sequence: 1 })],
    'M-9': [cancel.subarray(0, -1)],
    'M-13': [Buffer.concat([cancel, singleMessage({ type: Type.HEARTBEAT })])],
    'M-17': [singleMessage({ type: Type.HELLO }, payload.hello.encode({ nonce: Uint8Array.of(2) })), cancel],
    'M-25': [cancel, singleMessage({ type: Type.HEARTBEAT })],
    'M-31': [singleMessage({ type: Type.BYE }), cancel],
    'M-35': [singleMessage({ type: Type.PUBLISH }), singleMessage({ type: Type.PUBLISH })],
    'M-104': [singleMessage({ type: Type.FLOW })],
  };
  for (const [rule, batches] of Object.entries(violations)) {
    const monitor = new Monitor();
    monitor.fromSdk(hello);
    monitor.toSdk(welcome!);
    for (const batch of batches.slice(0, -1)) monitor.fromSdk(batch);
    assert.throws(() => monitor.fromSdk(batches.at(-1)!), { message: new RegExp(`^${rule}: `) });
  }
});
