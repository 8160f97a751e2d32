import { originCodeOf } from '../options/dead-letter-codes.js';
import type { Configuration } from './configuration.js';

/** Names a node in a message. `node` may be `QueueHomes.anyHome`. */
export const describeNode = (node: string): string => (node.includes('|') ? 'the home node' : `node ${node}`);

/**
 * Assigns queues to cluster nodes. A queue with a single home node is unavailable while that node is down. If
 * `cluster.home` is a list, the queues without a home of their own are replicated, and move among the listed nodes.
 */
export class QueueHomes {
  /** The nodes that keep a copy of the replicated queues, in order of preference. Empty without replication. */
  readonly listed: readonly string[];
  /** The name that stands for whichever node is the home of the replicated queues, such as `a|b|c`. No node has it. */
  readonly anyHome: string | undefined = undefined;
  /** The node that serves the replicated queues. Undefined while no node is known to do so. */
  current: string | undefined = undefined;
  /** Whether a home of the replicated queues has reloaded other queues since this node loaded its own. */
  isOutdated = false;
  /** The `inMemory` of that home after its reload, if it is known. */
  inMemoryAtHome: readonly number[] | undefined = undefined;
  /** The codes of the in-memory queues without a home of their own, of which the store has no record. */
  readonly inMemory: readonly number[];
  /**
   * The assignment of queues to nodes as a canonical string, which is equal on all nodes whose configurations agree.
   */
  readonly text: string;
  /** Names of all other nodes that store queues without replication. */
  readonly others: ReadonlySet<string>;
  private readonly self: string | undefined = undefined;
  private readonly defaultHome: string | undefined = undefined;
  /** The configured queues, each with its own home node if it names one. */
  private readonly configured = new Map<number, string | undefined>();
  private readonly names = new Map<number, string>();

  /** @param before The assignment that this one replaces after a reload. */
  constructor({ cluster, queues }: Pick<Configuration, 'cluster' | 'queues'>, before?: QueueHomes) {
    this.self = cluster?.node;
    this.listed = cluster?.homes ?? [];
    const list = cluster?.homes?.join('|');
    this.anyHome = this.listed.length === 1 ? `${list}|` : list;
    this.current = before?.current;
    this.inMemoryAtHome = before?.inMemoryAtHome;
    this.inMemory = queues.flatMap(({ code, home, options }) =>
      home === undefined && options.storage === 'memory' ? code : [],
    );
    this.defaultHome = this.anyHome ?? cluster?.home;
    for (const { code, home } of queues) this.configured.set(code, cluster && home);
    for (const { code, name } of queues) this.names.set(code, name);
    const named = [this.defaultHome, ...this.configured.values()].filter((home) => home !== undefined);
    this.others = new Set(named.filter((home) => home !== this.self && home !== this.anyHome));
    const defaultText = list ?? cluster?.home;
    const homes = queues.map(({ code, home = defaultText }) => `${code} ${home}`);
    this.text = [defaultText, ...homes.sort()].join();
  }

  /** The node that runs the AMQP broker and stores queues declared at run time. Undefined if that is the local node. */
  get main(): string | undefined {
    return this.other(this.current ?? this.defaultHome);
  }

  /** Whether this node keeps a copy of the replicated queues, but does not serve them. */
  get isStandby(): boolean {
    return this.current !== this.self && this.listed.includes(this.self ?? '');
  }

  /** Replaces `anyHome` with the name of the current home, if there is one. */
  resolve(node: string): string {
    return node === this.anyHome ? (this.current ?? node) : node;
  }

  private other(home: string | undefined): string | undefined {
    return home === this.self ? undefined : home;
  }

  /** Whether the configuration defines a queue with this code on any node. */
  has(code: number): boolean {
    return this.configured.has(code);
  }

  /** Returns the name of the configured queue with this code. */
  nameOf(code: number): string | undefined {
    return this.names.get(code);
  }

  /** Returns the code of the configured queue with this name. */
  codeOf(name: string): number | undefined {
    for (const [code, known] of this.names) if (known === name) return code;
    return undefined;
  }

  /** Whether any queue is assigned to a different node than in the previous configuration. */
  movesFrom(before: QueueHomes): boolean {
    return [...this.configured.keys()].some((code) => before.has(code) && before.of(code) !== this.of(code));
  }

  /** Returns the home that the configuration gives a queue, or else the default one. It may be `anyHome`. */
  assigned(code = 0): string | undefined {
    return this.configured.get(originCodeOf(code)) ?? this.defaultHome;
  }

  /** Returns the other node that would store the queue with this code, or undefined if the queue would be local. */
  of(code: number): string | undefined {
    const home = this.configured.get(originCodeOf(code));
    return home === undefined ? this.main : this.other(home);
  }
}
