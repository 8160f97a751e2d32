// Runs the benchmark adapter of a system for a moment, so that a broken adapter is noticed without a full run.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { runScript } from '../support/command.js';
import { type RequirementName, requires } from '../support/requirements.js';

const TIMEOUT_MS = 240_000;

export const adapters: Record<string, RequirementName[]> = {
  'live trunkline': [],
  'live views': [],
  'live handler': [],
  'live limit': [],
  'live nats': ['nats-server'],
  'live nats-c': ['nats-server-current', 'libnats'],
  'live redis': ['redis-server', 'bench-clients'],
  'live mosquitto': ['mosquitto', 'bench-clients'],
  'live rabbitmq': ['rabbitmq-server'],
  'live trunkline-ws': [],
  'live nats-ws': ['nats-server'],
  'live nchan': ['nginx', 'nchan'],
  'live nginx': ['nginx'],
  'queues trunkline': [],
  'queues redis-stream': ['redis-server', 'bench-clients'],
  'queues rabbitmq-quorum': ['rabbitmq-server'],
  'queues rabbitmq-classic': ['rabbitmq-server'],
  'queues jetstream': ['nats-server'],
  'queues redis-raw': ['redis-server', 'bench-clients'],
  'queues jetstream-raw': ['nats-server'],
  'queues bullmq': ['redis-server', 'bench-clients'],
  'amqp trunkline': [],
  'amqp rabbitmq': ['rabbitmq-server'],
  'bad-day trunkline': [],
  'bad-day trunkline-ordered': [],
  'bad-day bullmq': ['redis-server', 'bench-clients'],
  'bad-day rabbitmq-quorum': ['rabbitmq-server'],
  'bad-day rabbitmq-classic': ['rabbitmq-server'],
};

export function testAdapter(adapter: string): void {
  test(`the benchmark adapter "${adapter}" delivers messages`, requires(...adapters[adapter]!), async (t) => {
    const smoke = runScript(t, ['bench/smoke.mjs', ...adapter.split(' ')], { limit: TIMEOUT_MS });
    assert.equal(await smoke.exited, 0, smoke.out + smoke.err);
    assert.match(smoke.out, /^ok: /m);
  });
}
