/** What a node says of itself to the others. It ends unless it is renewed. */
export interface Lease {
  readonly node: string;
  /** Another one whenever the node begins anew, as it has nothing of what it had before. */
  readonly incarnation: string;
  /** How long it holds without a renewal, ms. */
  readonly duration: number;
  /** Revision up to which the node has acted on the leases of all: what they took from it, it has let go. */
  readonly acted: number;
  /** Counts changes of members. Sequences of an owner begin with it. */
  readonly term: number;
  /** Names the history that sequences of the whole cluster belong to (`CommonHistory`). */
  readonly history: string;
  /** How much it takes of what would be its own, in eighths: a node that joins takes more and more, one that leaves nothing. */
  readonly share: number;
  /** Service codes for which it has providers, as pairs of first and last, in ascending order. */
  readonly codes: readonly number[];
  /** Those of them whose providers it does not hear at the moment, in the same form. */
  readonly silent: readonly number[];
  /** Where other nodes reach it, the best address first. */
  readonly addresses: readonly string[];
  /** Token that another node shows it: whoever reads leases is a node. */
  readonly key: string;
  /** Identifies the forwarding table, which should be the same everywhere. */
  readonly table: string;
  readonly version: string;
}

/** Who hears of leases. All calls are synchronous. */
export interface MemberEvents {
  /**
   * A lease was written, or removed (undefined). They come in the order of their revisions, own ones included, and none is
   * left out.
   */
  onLease(node: string, revision: number, lease: Lease | undefined): void;
  /** All that there is of leases has been told: now at first, and again after `onReset`. */
  onComplete(): void;
  /** Some may have been left out. All are told again. */
  onReset(): void;
  /** The leases are out of reach, and no renewal gets through. */
  onDisconnected(): void;
  onConnected(): void;
  /** The node is not connected to where leases are kept. Told again and again while that is so. */
  onAbsent(node: string): void;
}

/** Where the nodes of a cluster keep their leases: one list, one order of changes. */
export interface LeaseStore {
  /** Begins to tell what there is. It goes on trying for as long as it is not closed. */
  open(events: MemberEvents): void;
  /**
   * Writes the lease of this node, if its newest revision is still `previous`; 0: it has none. Resolves with the new revision.
   * Rejects if the revision is another one, or nobody answered.
   */
  write(lease: Lease, previous: number): Promise<number>;
  /** Removes a lease if its newest revision is still this one. Resolves in any case: `onLease` tells whether it did. */
  remove(node: string, revision: number): Promise<void>;
  close(): Promise<void>;
}

/** What a dispatcher needs to be a node of a cluster. */
export interface ClusterOptions {
  readonly node: string;
  /** Of this dispatcher, for operators. */
  readonly version: string;
  readonly members: LeaseStore;
  /** Further addresses at which the dispatcher listens, for other nodes alone. */
  readonly listen: readonly string[];
  /** Where other nodes reach it, the best address first. */
  readonly addresses: readonly string[];
  /** How long a lease holds without a renewal, ms. */
  readonly lease: number;
  /** After so long without a connection to where leases are kept a node is given up, ms. */
  readonly grace: number;
  /** What it owns while it cannot renew its lease: everything, or nothing. */
  readonly alone: 'keep' | 'stop';
}

/** Where another node is dialled, and what it is shown. */
export interface NodeRoute {
  readonly address: string;
  readonly token: string;
}

/** A node as operators see it. */
export interface NodeState {
  readonly node: string;
  readonly self: boolean;
  /**
   * `joining`: it owns nothing yet. `alone`: it cannot renew its lease. `unreachable`: a member, and there is no session with it.
   * `left` and `lost`: a member no more, with and without a hand-over.
   */
  readonly state: 'up' | 'joining' | 'leaving' | 'alone' | 'unreachable' | 'left' | 'lost';
  /** Since when this node knows it, or it is gone, by the clock, ms. */
  readonly since: number;
  readonly version: string;
  /** How much it takes of what would be its own, 0 to 1: a node that joins takes more and more. */
  readonly share: number;
  /** Address of the session with it; empty: none, or it is this node. */
  readonly address: string;
  /** Requests for which this node asks it; for this node itself: those that it asks providers for. */
  readonly upstreams: number;
  /** It has not let go yet what the newest change takes from it. */
  readonly behind: boolean;
  /** Its forwarding table is another one. */
  readonly differs: boolean;
}
