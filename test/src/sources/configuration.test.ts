import assert from 'node:assert/strict';
import { test } from 'node:test';
import { ConfigurationError, formatProblem, parseConfiguration } from '@trunkline/dispatcher/internal';
import { read } from '../docs/repository.js';

const environment = { GITHUB_TOKEN: 'token', KEY: 'secret-{name}' };
const parseText = (text: string) =>
  parseConfiguration(new TextEncoder().encode(text), { baseDirectory: '/', environment }).configuration;
const parse = (input: object) => parseText(JSON.stringify({ listen: ['tcp://127.0.0.1:0'], ...input }, null, 1));

const api = { http: 'https://api.example', budget: '10/1s' };
const feed = { websocket: 'wss://feed.example' };
const polled = { name: 'api', path: '/', every: '1s' };
const streamed = { name: 'feed', topic: '{id}', messages: { topic: '/id' } };
const params = {
  properties: {
    id: { type: 'string' },
    page: { type: 'integer', default: 1 },
    optional: { type: 'string' },
    list: { type: 'array' },
    loose: { type: 'string', pattern: '[a-z]+' },
  },
  required: ['id', 'list', 'loose'],
};

function problemsOf(input: object): string[] {
  try {
    parse(input);
    return [];
  } catch (error) {
    assert.ok(error instanceof ConfigurationError, String(error));
    return error.problems.map((problem) => formatProblem('file', problem));
  }
}

function assertProblem(input: object, expected: string): void {
  const problems = problemsOf(input);
  assert.equal(problems.length, 1, `${expected}\n${problems.join('\n')}`);
  assert.match(problems[0]!, /^file:\d+:\d+: /);
  assert.ok(problems[0]!.includes(expected), `${expected}\n${problems[0]}`);
  assert.doesNotMatch(problems[0]!, /secret/);
}

test('an invalid source is reported at its position, without its credentials', () => {
  for (const [source, expected] of [
    [{}, 'api: set exactly one of "http" and "websocket"'],
    [{ http: api.http }, 'api: the required key "budget" is missing'],
    [{ ...api, budget: '10 per second' }, 'budget: must be a number of requests and a period'],
    [{ ...api, burst: 11 }, 'burst: must not be more than'],
    [{ ...api, http: 'api.example/?key=secret' }, 'http: must be a URL that starts with http:// or https://'],
    [{ ...api, http: 'https://{region}.example' }, 'http: the URL of a source cannot contain params'],
    [{ websocket: 'https://feed.example' }, 'websocket: must be a URL that starts with ws:// or wss://'],
    [{ ...api, dialEvery: '1s' }, 'dialEvery: this option applies only to WebSocket sources'],
    [{ ...feed, budget: '1/1s' }, 'budget: this option applies only to HTTP sources'],
    [{ ...api, headers: { Host: 'other' } }, 'Host: this header cannot be set'],
    [{ ...api, headers: { key: 'secret\r\nx: y' } }, 'key: a header value can contain only printable ASCII'],
    [{ ...api, headers: ['key: secret'] }, 'headers: must be an object with string values'],
    [{ ...api, timeout: '9999h' }, 'timeout: 9999h is too long'],
    [{ ...api, concurency: 1 }, 'unknown key; did you mean "concurrency"?'],
    [{ ...feed, ready: { event: 'login' } }, 'ready.event: the key must be a JSON Pointer'],
    [{ ...feed, ready: { '/event': [] } }, 'must be a string, a number, a boolean or null'],
  ] as const) {
    assertProblem({ sources: { api: source }, services: [] }, expected);
  }
});

test("an invalid service's source or template is reported at its position", () => {
  const both = (message: unknown) => ({ ...streamed, subscribe: message, unsubscribe: ['{$topics}'] });
  for (const [source, expected] of [
    [{}, 'source: set exactly one of "name" and "command"'],
    [{ ...polled, name: 'apj' }, 'name: "sources" has no source "apj"; did you mean "api"?'],
    [{ name: 'api', path: '/' }, 'source: the required key "every" is missing'],
    [{ ...polled, path: '@other.example/' }, 'path: must be a path that starts with "/"'],
    [{ ...polled, path: '/%{id}' }, 'path: percent-encode'],
    [{ ...polled, path: '/{pgae}' }, `path: the param "pgae" is not declared in the service's params.properties`],
    [{ ...polled, path: '/{optional}' }, 'must be listed in params.required or have a default'],
    [{ ...polled, path: '/{list}' }, 'must have the type string, number, integer or boolean'],
    [{ ...polled, each: '/*' }, 'set "each" and "key" together'],
    [{ ...polled, body: 'price' }, 'body: must be a JSON Pointer'],
    [{ ...polled, topic: 'x' }, 'topic: requires "stream"'],
    [{ ...polled, stream: 'sse' }, 'every: cannot be combined with "stream"'],
    [{ ...polled, each: '/*', key: '/a', next: { cursor: '/c' } }, 'next: "path" or "post" must contain {$cursor}'],
    [{ ...polled, each: '/*', batch: { key: '{id}', at: '#' } }, 'batch: "path" or "post" must contain {$keys}'],
    [{ ...streamed, subscribe: ['{$topics}'] }, 'set "subscribe" and "unsubscribe" together'],
    [both('sub {id}'), 'subscribe: must be a JSON object or array'],
    [both({ op: 'sub' }), 'subscribe: the message must contain "{$topics}"'],
    [both({ one: '{$topic}' }), 'subscribe.one: {$topic} must be inside an array element'],
    [both(['{id}', '{page}']), 'subscribe[1]: {page} must also appear in "topic"'],
    [both({ '{id}': '{$topics}' }), 'a key cannot contain params'],
    [{ command: ['{page}'] }, 'command[0]: must be the name or path of a program, without params'],
    [{ command: ['tail', '-F', '{id}'] }, 'command[2]: subscribers could pass any text as {id}'],
    [{ command: ['tail', '-F', '{loose}'] }, 'command[2]: subscribers could pass any text as {loose}'],
  ] as const) {
    assertProblem({ sources: { api, feed }, services: [{ code: 1, params, source }] }, expected);
  }
  const withService = (more: object) => ({ sources: { api }, services: [{ code: 1, source: polled, ...more }] });
  assertProblem(withService({ code: '1-2' }), 'source: a source needs a single service code');
  assertProblem(withService({ kind: 'queue', storage: 'memory' }), 'source: this option applies only to live services');
});

test('substituted and escaped text in a template is not taken for a param', () => {
  const source = { ...polled, path: `/{page}/{{other}}?key=\${KEY}` };
  assert.deepEqual(problemsOf({ sources: { api }, services: [{ code: 1, params, source }] }), []);
});

test('a source changes the defaults of providers, keep and retry', () => {
  const services = [
    { code: 1, source: polled },
    { code: 2, source: { ...polled, each: '/*', key: '/id' } },
    { code: 3, source: polled, keep: 'none', retry: false, providers: 'dynamic' },
  ];
  const input = { sources: { api }, defaults: { keep: 'none', providers: ['tcp://127.0.0.1:1'] }, services };
  const single = parse(input);
  assert.deepEqual(
    single.services.map(({ providers, keep, retry }) => [providers, keep.mode, retry !== undefined]),
    [
      [['sources'], 'last', true],
      [['sources'], 'lastPerKey', true],
      ['dynamic', 'none', false],
    ],
  );
  assert.deepEqual(
    single.sources?.services.map(({ code }) => code),
    [1, 2],
  );
});

test('a cluster node runs its sources, except those that only "trunkline sources" can run', () => {
  const sources = { api, remote: { ...api, headers: { authorization: `Bearer \${NOT_SET:-}` } } };
  const services = [
    { code: 1, source: polled },
    { code: 2, source: polled, providers: 'dynamic' },
    { code: 3, source: polled, upstream: 'each' },
    { code: 4, source: { ...polled, name: 'remote' } },
  ];
  const cluster = { name: 'c', node: 'a', nats: ['nats://127.0.0.1:4222'] };
  const bytes = Buffer.from(JSON.stringify({ listen: ['tcp://127.0.0.1:0'], sources, services, cluster }));
  const { configuration, warnings } = parseConfiguration(bytes, { baseDirectory: '/' });
  assert.deepEqual(
    configuration.sources?.services.map(({ code }) => code),
    [1],
  );
  assert.ok(configuration.services.every(({ providers }) => providers === 'dynamic'));
  assert.deepEqual(
    warnings.flatMap(({ message }) => /does not run the source.*("providers"|"each"|NOT_SET)/.exec(message)?.[1] ?? []),
    ['"providers"', '"each"', 'NOT_SET'],
  );
});

test('the configurations in the manual are valid', () => {
  const blocks = [...read('docs/sources.md').matchAll(/```jsonc\n(.*?)```/gs)];
  assert.ok(blocks.length >= 3);
  for (const [, text] of blocks) assert.ok(parseText(text!).sources);
});

test('templates see through the references and unions of a params schema', () => {
  const $defs = { file: { enum: ['a.log', 'b.log'], default: 'a.log' } };
  const file = { $ref: '#/$defs/file' };
  const withParams = (schema: object) => ({
    services: [{ code: 1, params: { ...schema, $defs }, source: { command: ['tail', '{file}'] } }],
  });
  const required = (schema: object) => ({ properties: { file: schema }, required: ['file'] });
  for (const schema of [
    { properties: { file } },
    required({ anyOf: [{ const: 'a.log' }, { type: 'integer' }] }),
    required({ type: 'string', format: 'uuid' }),
    { oneOf: [required(file), required({ type: 'integer' })] },
  ]) {
    assert.deepEqual(problemsOf(withParams(schema)), []);
  }
  const text = { type: 'string' };
  for (const [schema, expected] of [
    [required({ anyOf: [file, text] }), 'could pass any text'],
    [required({ ...text, format: 'uri' }), 'could pass any text'],
    [{ ...required(text), anyOf: [required(file), { properties: { other: {} } }] }, 'could pass any text'],
    [required({ anyOf: [file, { type: 'null' }] }), 'must have the type string'],
    [{ anyOf: [required(file), { properties: { other: {} } }] }, 'must be listed in params.required'],
  ] as const) {
    assertProblem(withParams(schema), expected);
  }
});
