import { connect, type Provider } from '@trunkline/publisher';
import { ProcessSystem, quickTransport } from '../../support/process-system.js';
import type { Child } from '../../support/processes/child.js';
import type { Got } from '../../support/processes/consumer-process.js';
import { until } from '../../support/wait.js';

export const CODE = 4001;

/** A member of a group in a process of its own. */
export class Member {
  constructor(readonly child: Child) {}

  static async start(
    world: ProcessSystem,
    options: { group?: string; window?: number; acks?: boolean } = {},
  ): Promise<Member> {
    const { group = 'g', window = 10, acks = false } = options;
    const child = world.child('./consumer-process.js');
    await child.call('open', world.address);
    await child.call('consume', CODE, group, window, acks);
    return new Member(child);
  }

  async got(): Promise<Got[]> {
    return (await this.child.call<{ got: Got[] }>('report')).got;
  }

  /** Waits until it got so many messages, and returns them. */
  async has(count: number): Promise<Got[]> {
    await until(async () => (await this.got()).length >= count, `a member has ${count} messages`);
    return this.got();
  }

  ack(count: number): Promise<string[]> {
    return this.child.call<string[]>('ack', count);
  }
}

/** A dispatcher with the queue 4001 on disk. */
export function startQueueProcesses(options: object = {}, more: object = {}): Promise<ProcessSystem> {
  return ProcessSystem.start({ services: [{ code: CODE, kind: 'queue', ...options }], dataDirectory: 'data', ...more });
}

export function publisher({ address }: ProcessSystem): Promise<Provider> {
  return connect(address, { limits: { heartbeat: 500 }, transport: quickTransport() });
}

/** Publishes `from`..`to` as texts. */
export async function publishNumbers(provider: Provider, from: number, to: number): Promise<void> {
  const bodies = Array.from({ length: to - from + 1 }, (_, index) => ({ body: `${from + index}` }));
  await provider.publishMany(CODE, bodies);
}

/** The texts `from`..`to`. */
export function numbers(from: number, to: number): string[] {
  return Array.from({ length: to - from + 1 }, (_, index) => `${from + index}`);
}
