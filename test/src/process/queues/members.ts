import { connect, type Provider } from '@trunkline/publisher';
import { ProcessSystem, quickTransport } from '../../support/process-system.js';
import type { Child } from '../../support/processes/child.js';
import type { Got } from '../../support/processes/consumer-process.js';
import { QUICK_RETRY } from '../../support/quick-retry.js';
import { until } from '../../support/wait.js';

export const CODE = 4001;

/** A queue consumer that runs in a child process. */
export class Member {
  constructor(readonly child: Child) {}

  static async start(
    system: ProcessSystem,
    options: { group?: string; window?: number; acks?: boolean } = {},
  ): Promise<Member> {
    const { group = 'g', window = 10, acks = false } = options;
    const child = system.child('./consumer-process.js');
    await child.call('open', system.address);
    await child.call('consume', CODE, group, window, acks);
    return new Member(child);
  }

  async got(): Promise<Got[]> {
    return (await this.child.call<{ got: Got[] }>('report')).got;
  }

  /** Waits until the consumer has received `count` messages, and returns the messages. */
  async has(count: number): Promise<Got[]> {
    await until(async () => (await this.got()).length >= count, `a consumer has received ${count} messages`);
    return this.got();
  }

  ack(count: number): Promise<string[]> {
    return this.child.call<string[]>('ack', count);
  }
}

/** Starts a dispatcher process with the disk queue 4001. */
export function startQueueProcesses(options: object = {}, more: object = {}): Promise<ProcessSystem> {
  return ProcessSystem.start({
    services: [{ code: CODE, kind: 'queue', retry: QUICK_RETRY, ...options }],
    dataDirectory: 'data',
    ...more,
  });
}

export function publisher({ address }: ProcessSystem): Promise<Provider> {
  return connect(address, { limits: { heartbeat: 500 }, transport: quickTransport() });
}

/** Publishes the numbers from `from` to `to` as strings. */
export async function publishNumbers(provider: Provider, from: number, to: number): Promise<void> {
  const bodies = Array.from({ length: to - from + 1 }, (_, index) => ({ body: `${from + index}` }));
  await provider.publishMany(CODE, bodies);
}

/** Returns the numbers from `from` to `to` as strings. */
export function numbers(from: number, to: number): string[] {
  return Array.from({ length: to - from + 1 }, (_, index) => `${from + index}`);
}
