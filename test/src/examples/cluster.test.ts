import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { test } from 'node:test';
import { repository, runScript } from '../support/command.js';
import { requires } from '../support/requirements.js';
import { until } from '../support/wait.js';

/** Timeout in milliseconds, long enough for the example to start six processes on a busy machine. */
const LIMIT = 120_000;

test(
  'the cluster example survives the loss of a node without duplicate upstream subscriptions',
  requires('nats-server'),
  async (context) => {
    const script = runScript(context, ['examples/cluster/main.mjs']);
    await until(() => script.ended !== undefined, 'the example ends', LIMIT);
    assert.equal(script.ended, 0, script.out + script.err);
    assert.match(
      script.out,
      /formed a cluster.*30 active, at most 1 per symbol, 30 in total.*killed dispatcher b.*all remaining subscribers/s,
    );
    assert.match(script.out, /\na +up .*\nc +up .*\nb +lost /);
  },
);

test('docs/cluster.md shows the same configuration as the cluster example', () => {
  const page = readFileSync(`${repository}docs/cluster.md`, 'utf8');
  const shown = /```json\n(.*?)```/s.exec(page)![1]!;
  const parse = (text: string) => JSON.parse(text) as object;
  assert.deepEqual(parse(shown), parse(readFileSync(`${repository}examples/cluster/a.json`, 'utf8')));
});
