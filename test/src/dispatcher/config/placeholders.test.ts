import assert from 'node:assert/strict';
import { test } from 'node:test';
import { ConfigurationError, parseConfiguration } from '@trunkline/dispatcher/internal';
import { configurationOf } from '../../../../dispatcher/dist/admin/views/configuration.js';

const SECRET = 'correct-horse-battery-staple';
const environment = { SECRET, EMPTY: '', PORT: '7411', DIRECTORY: '/run/secrets', HOSTILE: `"], "x": ["\${SECRET}` };
const files = new Map([
  ['/run/secrets/token', `${SECRET}\r\n`],
  ['/etc/trunkline/token', 'relative\n'],
  ['/etc/trunkline/blank', '\n'],
  ['/etc/trunkline/padded', `${SECRET} \n`],
]);

function load(sections: object) {
  const text = JSON.stringify({ listen: ['tcp://127.0.0.1:7400'], services: [], ...sections }, undefined, 2);
  const readKeyFile = (path: string) => files.get(path) ?? assert.fail('no such file');
  return parseConfiguration(new TextEncoder().encode(text), {
    baseDirectory: '/etc/trunkline',
    readKeyFile,
    environment,
  });
}

function problemsOf(sections: object): string[] {
  try {
    load(sections);
  } catch (error) {
    if (!(error instanceof ConfigurationError)) throw error;
    return error.problems.map(({ line, column, path, message }) => `${line}:${column} ${path}: ${message}`);
  }
  return [];
}

for (const [written, expected] of [
  [`\${SECRET}`, SECRET],
  [`a\${PORT}b\${EMPTY}c`, 'a7411bc'],
  [`\${MISSING:-fallback}`, 'fallback'],
  [`\${EMPTY:-fallback}`, 'fallback'],
  [`\${PORT:-\${MISSING}}`, '7411'],
  [`\${MISSING:-\${file:token}}`, 'relative'],
  [`\${file:\${DIRECTORY}/token}`, SECRET],
  [`$\${SECRET} costs $5 or $$5 {}`, `\${SECRET} costs $5 or $$5 {}`],
  [`\${HOSTILE}`, environment.HOSTILE],
]) {
  test(`expands ${written}`, () => {
    assert.deepEqual(load({ tokens: [written] }).configuration.tokens, [expected]);
  });
}

test('reports each missing variable or file once, with its position', () => {
  assert.deepEqual(problemsOf({ drain: `\${DRAIN}`, tokens: [`\${constructor}`, `\${file:absent}`] }), [
    '6:12 $.drain: the environment variable DRAIN is not set',
    '8:5 $.tokens[0]: the environment variable constructor is not set',
    '9:5 $.tokens[1]: /etc/trunkline/absent: no such file',
  ]);
});

test('a malformed placeholder never becomes a password', () => {
  for (const token of ['${SECRET', `\${ SECRET }`, `\${env:SECRET}`, `\${}`, `\${SECRET-x}`, '${A:-'.repeat(100_000)]) {
    assert.match(problemsOf({ tokens: [token] }).join(), /placeholder/);
  }
  for (const token of ['$SECRET', '$(SECRET)', '%SECRET%', '{{ secret }}']) {
    for (const secret of [{ tokens: [token] }, { token }]) assert.match(problemsOf(secret).join(), /used literally/);
    assert.match(load({ dataDirectory: token }).warnings[0]!.message, /used literally/);
  }
  assert.equal(problemsOf({ tokens: [`\${EMPTY}`] }).length, 1);
});

test('errors show the placeholder instead of its value', () => {
  const problems = problemsOf({ drain: `\${SECRET}`, listen: [`tcp://\${SECRET}`], log: { level: `\${PORT}` } });
  assert.equal(problems.length, 3);
  assert.doesNotMatch(problems.join(), /horse|7411/);
  assert.match(problems.join(), /\$\{SECRET\}/);
});

test('the configuration view shows the placeholder instead of its value', () => {
  const { configuration } = load({ services: [{ code: 1001, name: `quotes \${SECRET}` }] });
  const view = JSON.stringify(configurationOf(configuration));
  assert.doesNotMatch(view, /horse/);
  assert.ok(view.includes(`quotes \${SECRET}`));
});

test('nodes of a cluster can share one file', () => {
  const cluster = { name: 'c', node: `pod-\${PORT}`, address: `tcp://pod-\${PORT}:7400`, nats: ['nats://nats:4222'] };
  const { node, address } = load({ cluster }).configuration.cluster!;
  assert.deepEqual([node, address], ['pod-7411', 'tcp://pod-7411:7400']);
});

test('a CURVE public key that contains the start of a placeholder stays literal', () => {
  for (const key of [`00\${PORT}`.padEnd(40, '0'), `00$\${`.padEnd(40, '0')]) {
    const access = { roles: { app: {} }, keys: [{ name: 'app', key, role: 'app' }] };
    const services = [{ code: 1, providers: [{ address: 'tcp://127.0.0.1:7501', serverKey: key }] }];
    // The only problems are those about the missing "curve" section.
    for (const problem of problemsOf({ access, services })) assert.match(problem, /"curve"/);
  }
});

test('an error names the file or variable that is empty', () => {
  const [file, variable] = problemsOf({ tokens: [`\${file:blank}`], dataDirectory: `\${EMPTY}` });
  assert.match(file!, /tokens\[0\]: .* \(\$\{file:blank\} is empty\)$/);
  assert.match(variable!, /dataDirectory: .* \(\$\{EMPTY\} is empty\)$/);
});

test('a space around the contents of a file is kept, with a warning', () => {
  const { configuration, warnings } = load({ tokens: [`\${file:padded}`, `\${file:token}`] });
  assert.deepEqual(configuration.tokens, [`${SECRET} `, 'relative']);
  assert.equal(warnings.length, 1);
  assert.match(warnings[0]!.message, /^\/etc\/trunkline\/padded starts or ends with white space/);
});
