import type { Configuration } from './configuration.js';

/**
 * Which node of a cluster has which queue. The configuration alone says so, not who is a member: a queue whose node is away is
 * waited for, and no other node begins a second one.
 */
export class QueueHomes {
  /** The other node that has the broker for AMQP clients and the queues that are declared at run time. */
  readonly main: string | undefined = undefined;
  /** The same text at all nodes that agree about homes. */
  readonly text: string;
  /** All other nodes that have queues. */
  readonly others: ReadonlySet<string>;
  private readonly configured = new Map<number, string | undefined>();

  constructor({ cluster, queues }: Pick<Configuration, 'cluster' | 'queues'>) {
    const other = (home = cluster?.home) => (cluster === undefined || home === cluster.node ? undefined : home);
    this.main = other();
    for (const { code, home } of queues) this.configured.set(code, other(home));
    this.others = new Set([this.main, ...this.configured.values()].filter((home) => home !== undefined));
    const homes = queues.map(({ code, home = cluster?.home }) => `${code} ${home}`);
    this.text = [cluster?.home, ...homes.sort()].join();
  }

  /** Whether the configuration has a queue with the code, at whatever node. */
  has(code: number): boolean {
    return this.configured.has(code);
  }

  /** Whether a queue that both know is at another node than before. */
  movesFrom(before: QueueHomes): boolean {
    return [...this.configured].some(([code, home]) => before.has(code) && before.of(code) !== home);
  }

  /** The other node that has the queue, if there is such a queue. Undefined: it would be here. */
  of(code: number): string | undefined {
    return this.configured.has(code) ? this.configured.get(code) : this.main;
  }
}
