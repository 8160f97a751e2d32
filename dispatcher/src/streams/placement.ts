import type { payload } from '@trunkline/proto/internal';
import type { Provider } from '../providers/provider.js';
import type { StreamMember } from './delivery/member.js';
import type { Stream } from './stream.js';

/** Longest wait for a node behind a full link, in ms. By default, Prometheus gives up after 10 seconds. */
export const MAX_NODE_TIMEOUT_MS = 8000;

/** Decides which cluster node holds the upstream subscription of a request. Absent in a standalone dispatcher. */
export interface Placement {
  /** Whether the other nodes may have evicted this one, and so confirm invalidations without it. */
  readonly mayMissInvalidations: boolean;
  /** Returns the name of the owner node, or undefined if no node owns the request. */
  ownerOf(code: number, params: string): string | undefined;
  /** Whether this node owns the request. */
  isHere(code: number, params: string): boolean;
  /** Whether this node takes the request from other nodes: as its owner, or while it completes a declared call. */
  servesNodes(code: number, params: string, execution?: string): boolean;
  /** Whether any node reports a reachable provider for the service code. */
  hasProvider(code: number): boolean;
  /** Whether the request's owner node reports one. */
  ownerHasProvider(code: number, params: string): boolean;
  /** Returns a node with a provider of a merged service's code that is not connected to this node. */
  nodeWithOtherProvider(code: number): string | undefined;
  /** Whether the provider is the link to another node. */
  isRemote(provider: Provider | undefined): boolean;
  /**
   * Returns the link to the node that owns the stream. Returns an empty list if the owner is unreachable, and undefined
   * if this node is the owner.
   */
  remoteProviders(stream: Stream): readonly Provider[] | undefined;
  /** Moves the stream's upstream subscription to its current owner. This may close the stream. */
  follow(stream: Stream): void;
  /** Called when a stream's state counts as complete although its provider has not said so. */
  stateAssumed(stream: Stream): void;
  /** Creates the cluster state of a stream. */
  createState(stream: Stream): StreamClusterState;
  readonly history: SharedHistory;
}

/** The part of a stream's state that exists only in a cluster. */
export interface StreamClusterState {
  /** The other cluster nodes that are subscribed to the stream. */
  readonly nodes: readonly StreamMember[];
  /** Number of sequence numbers that the stream has skipped, for example when it moved to another owner node. */
  readonly skipped: number;
  /**
   * Sequence number at which the stream's current upstream subscription began. An unknown number of responses is
   * missing before it.
   */
  readonly continuousSince: number;
  /** Called after a subscriber's request has been accepted and its snapshot has been queued. */
  accepted(member: StreamMember, start: payload.Start): void;
  /** Called after a pending stream has gone back to the start of the run that it repeats. */
  rewound(): void;
  /** Notifies the other nodes that the retained keys up to a sequence number are outdated. */
  keysForgotten(upTo: number): void;
  /** Returns the keys that other nodes have contributed during this run, and that the provider has not sent since. */
  inheritedKeys(): string[];
  /** Ends the subscriptions of the other nodes, so that they look for another owner. */
  dismissNodes(): void;
  /** Divides the subscriber's group among the nodes again, if it belongs to one. */
  reviewGroup(member: StreamMember): void;
  /** Records that a subscriber joined (1) or left (-1). Returns true if the subscriber is another cluster node. */
  countMember(member: StreamMember, change: 1 | -1): boolean;
}

/** Keeps epochs and sequence numbers equal on all nodes, so that a subscriber can resume on any node. */
export interface SharedHistory {
  /** Returns the stream's epoch. The bytes are valid until the next call. */
  epochOf(stream: Pick<Stream, 'code' | 'params'>): Uint8Array;
  isEpochOf(stream: Pick<Stream, 'code' | 'params'>, epoch: Uint8Array): boolean;
  closed(stream: Pick<Stream, 'sequence'>): void;
  /** Records that a subscriber resumes at `sequence`, which may be ahead of this node. */
  reached(stream: Stream, sequence: number): void;
  /** Returns the highest sequence number at which a subscriber has resumed ahead of this node, or 0. */
  furthest(stream: Stream): number;
}
