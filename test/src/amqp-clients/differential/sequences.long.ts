// Sends the same random method sequences to RabbitMQ and Trunkline. test/README.md describes the environment variables.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { textOf } from '../../../../dispatcher/dist/amqp/codec/table.js';
import { startAmqp } from '../../support/amqp-daemon.js';
import { RabbitMqServer } from '../../support/rabbitmq-server.js';
import { requires } from '../../support/requirements.js';
import { FrameConnection } from './client.js';
import { compare, differs, minimise, report } from './compare.js';
import { generate } from './generator.js';
import { type RecordedSequence, writeRecording } from './recording.js';
import { drainSteps } from './run.js';

const STEPS = 80;
const seeds = (process.env.AMQP_SEEDS ?? '1-100').split(',').flatMap((range) => {
  const [first = 1, last = first] = range.split('-').map(Number);
  return Array.from({ length: last - first + 1 }, (_, index) => first + index);
});
const needs = process.env.RABBITMQ_SERVER === undefined ? requires('rabbitmq-server') : {};

test('answers random method sequences as RabbitMQ does', needs, async (context) => {
  await using server = await RabbitMqServer.start();
  const connection = await FrameConnection.open(server.port);
  const version = textOf(connection.serverProperties.get('version')) ?? '';
  await connection.close();
  const isCurrent = version.startsWith('3.13.');
  const brokers = { rabbitmq: server.port, trunkline: Number(new URL((await startAmqp(context)).url).port), isCurrent };
  const recorded: RecordedSequence[] = [];
  for (const seed of seeds) {
    const comparison = await compare([...generate(seed, STEPS, isCurrent), ...drainSteps()], brokers);
    if (differs(comparison)) {
      const shortest = report(await minimise(comparison, brokers));
      assert.fail(`seed ${seed} differs from RabbitMQ ${version} after these steps:\n${shortest}`);
    }
    recorded.push({ seed, steps: comparison.steps, expected: comparison.expected });
  }
  const batches = recorded.reduce((sum, { expected }) => sum + expected.length, 0);
  context.diagnostic(`${seeds.length} sequences with ${batches} batches of methods match RabbitMQ ${version}`);
  if (process.env.AMQP_RECORD === undefined) return;
  assert.ok(isCurrent, `recording needs RabbitMQ 3.13, not ${version}`);
  writeRecording(recorded);
});
