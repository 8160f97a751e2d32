import { TrunklineError } from '@trunkline/proto';
import type { Core } from '../../core/core.js';
import type { LinkState } from '../ports.js';
import { type CargoKind, LinkSender, TURN_BYTES } from './link-sender.js';

/** Fraction of the memory limit for the backlogs of all links. */
const BACKLOG_SHARE = 1 / 8;
/** Fraction of the memory limit for the posts whose senders have left. */
const ABANDONED_SHARE = 1 / 8;

export interface LinkSendersOptions {
  readonly core: Core;
  /** Returns the name of the node that a name or role stands for at present. */
  resolve(node: string): string;
  hasLink(node: string): boolean;
  /** `cluster.maxLinkDelay`, in ms. */
  readonly maxDelay: number;
  /** Time for which entries of the replication log have kept the link to NATS busy, in ms, or 0. */
  logBusyFor(): number;
}

/** The senders for the links to all other nodes, and the limits that they share. */
export class LinkSenders {
  private readonly senders = new Map<string, LinkSender>();
  /** The posts whose senders have left, and that wait for the return of their home. */
  readonly held = { bytes: 0, count: 0 };

  constructor(private readonly options: LinkSendersOptions) {}

  of(role: string): LinkSender {
    const { core, resolve, hasLink, maxDelay } = this.options;
    const node = resolve(role);
    const known = this.senders.get(node);
    if (known !== undefined) return known;
    const sender = new LinkSender(core, () => hasLink(node), maxDelay);
    this.senders.set(node, sender);
    return sender;
  }

  /** Returns the error for further posts or pushes of a service, if the link to a node has no room for them. */
  refusal(role: string, cargo: CargoKind, count: number): TrunklineError | undefined {
    const { core, resolve } = this.options;
    const sender = this.of(role);
    const isLate = sender.isFull(cargo);
    if (
      !isLate &&
      (sender.backlog.count === 0 || this.memoryOf((each) => each.backlog) < core.memory.share(BACKLOG_SHARE))
    )
      return undefined;
    sender.noteRefusal();
    const limit = isLate ? '"cluster.maxLinkDelay"' : 'its share of memory.limit';
    const cause = `the backlog of the link to node ${resolve(role)} has reached ${limit}`;
    core.failures.note('limit', cause, cargo.code, count);
    return new TrunklineError('LIMIT_EXCEEDED', `${cause}; nothing was sent: retry later`, { retryable: true });
  }

  /** Whether there is memory for another post whose sender has left. */
  get keepsAbandoned(): boolean {
    const held = this.held.bytes + this.held.count * TURN_BYTES;
    return held + this.memoryOf((each) => each.abandoned) < this.options.core.memory.share(ABANDONED_SHARE);
  }

  private memoryOf(part: (sender: LinkSender) => { readonly bytes: number; readonly count: number }): number {
    let total = 0;
    for (const sender of this.senders.values()) total += part(sender).bytes + part(sender).count * TURN_BYTES;
    return total;
  }

  /** Size of the posts and pushes that are not known to have reached their nodes, in bytes. */
  get unsentBytes(): number {
    let total = this.held.bytes;
    for (const { waitingBytes, transitBytes } of this.senders.values()) total += waitingBytes + transitBytes;
    return total;
  }

  /** The backlog of the replication log, which consists of the messages that are not stored yet. */
  get logState(): Omit<LinkState, 'count'> {
    const { core, logBusyFor } = this.options;
    const busyFor = logBusyFor();
    return busyFor === 0
      ? { bytes: 0, since: undefined }
      : { bytes: core.memory.publishing.bytes, since: core.now() - busyFor };
  }

  stateOf(node: string): LinkState {
    const sender = this.senders.get(node);
    return { bytes: sender?.waitingBytes ?? 0, count: sender?.waitingCount ?? 0, since: sender?.overloadedSince };
  }
}
