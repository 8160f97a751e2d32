import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { test } from 'node:test';
import { repository, runScript } from '../support/command.js';
import { requires } from '../support/requirements.js';
import { until } from '../support/wait.js';

/** The example is busy for as long as it takes to start six processes. */
const LIMIT = 120_000;

test(
  'the example of a cluster loses a dispatcher, and its provider is asked for nothing twice',
  requires('nats-server'),
  async (context) => {
    const script = runScript(context, ['examples/cluster/main.mjs']);
    await until(() => script.ended !== undefined, 'the example ends', LIMIT);
    assert.equal(script.ended, 0, script.out + script.err);
    assert.match(
      script.out,
      /one cluster.*30 run, at most 1 of a symbol, 30 since.*b is killed.*all subscribers of the others/s,
    );
    assert.match(script.out, /\na +up .*\nc +up .*\nb +lost /);
  },
);

test('the configuration in docs/cluster.md is the one of the example', () => {
  const page = readFileSync(`${repository}docs/cluster.md`, 'utf8');
  const shown = /```json\n(.*?)```/s.exec(page)![1]!;
  const parse = (text: string) => JSON.parse(text) as object;
  assert.deepEqual(parse(shown), parse(readFileSync(`${repository}examples/cluster/a.json`, 'utf8')));
});
