import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import type { TestContext } from 'node:test';
import { connect as connectPublisher } from '@trunkline/publisher';
import { connect } from '@trunkline/subscriber';
import { type RunOptions, trunkline } from '../support/command.js';

export const JOBS = 4001;
export const withStore = { dataDirectory: 'data', services: [{ code: JOBS, name: 'jobs', kind: 'queue' }] };

/** Runs a command, and asserts its exit code and that its output matches. Returns the output. */
export async function expectRun(
  t: TestContext,
  args: readonly string[],
  [exit, pattern]: readonly [exit: number, pattern: RegExp],
  options: RunOptions = {},
): Promise<string> {
  const command = trunkline(t, args, options);
  const ended = await command.exited;
  const output = command.out + command.err;
  assert.equal(ended, exit, output);
  assert.match(output, pattern);
  return output;
}

/** Stores `count` messages of 64 KiB in the queue. */
export async function fillQueue(address: string, count: number): Promise<void> {
  const publisher = await connectPublisher(address);
  await Promise.all(Array.from({ length: count }, () => publisher.publish(JOBS, randomBytes(65_536))));
  await publisher.close();
}

/** Returns a function that sends admin requests. */
export async function adminOf(t: TestContext, address: string, token?: string) {
  const client = await connect(address, token === undefined ? {} : { token });
  t.after(() => client.close());
  return async <T = Record<string, unknown>>(params: object) => (await client.request(0, { params })).json() as T;
}
