import assert from 'node:assert/strict';
import { test } from 'node:test';
import { ConfigurationError, parseConfiguration } from '@trunkline/dispatcher/internal';

const parse = (services: string) => {
  const text = `{"listen": ["tcp://127.0.0.1:7400"], "services": ${services}}`;
  return parseConfiguration(new TextEncoder().encode(text), { baseDirectory: '/' }).configuration;
};

test('keeps large integers exact in the params of recorded requests', () => {
  const { services } = parse(`[
    {"code": 1, "record": {"queue": 2, "params": [{"id": 9007199254740993}, {"id": 9007199254740992}]}},
    {"code": 2, "kind": "queue", "storage": "memory"}
  ]`);
  assert.deepEqual(services[0]!.record!.params, [{ id: 9007199254740993n }, { id: 9007199254740992n }]);
});

test('error messages show large integers exactly as written', () => {
  const wrong = '[{"code": 9007199254740993, "providers": [9007199254740993, 9007199254740995]}]';
  assert.throws(
    () => parse(wrong),
    (error: unknown) => {
      assert.ok(error instanceof ConfigurationError);
      const messages = error.problems.map(({ message }) => message).join('\n');
      assert.match(messages, /not 9007199254740993/);
      assert.match(messages, /not 9007199254740995/);
      return true;
    },
  );
});
