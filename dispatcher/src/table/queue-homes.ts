import type { Configuration } from './configuration.js';

/**
 * Assigns queues to cluster nodes. The assignment depends only on the configuration, so a queue is unavailable while
 * its node is down and never fails over.
 */
export class QueueHomes {
  /** The node that runs the AMQP broker and stores queues declared at run time. Undefined if that is the local node. */
  readonly main: string | undefined = undefined;
  /**
   * The assignment of queues to nodes as a canonical string, which is equal on all nodes whose configurations agree.
   */
  readonly text: string;
  /** Names of all other nodes that store queues. */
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

  /** Whether the configuration defines a queue with this code on any node. */
  has(code: number): boolean {
    return this.configured.has(code);
  }

  /** Whether any queue is assigned to a different node than in the previous configuration. */
  movesFrom(before: QueueHomes): boolean {
    return [...this.configured].some(([code, home]) => before.has(code) && before.of(code) !== home);
  }

  /** Returns the other node that would store the queue with this code, or undefined if the queue would be local. */
  of(code: number): string | undefined {
    return this.configured.has(code) ? this.configured.get(code) : this.main;
  }
}
