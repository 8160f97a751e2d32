import type { payload } from '@trunkline/proto/internal';
import type { Principal } from '../access/access.js';
import type { Peer } from '../peers/peer.js';
import type { Admission } from '../protocol/admission.js';
import type { RemoteQueueRouter } from '../protocol/remote-queues.js';
import type { Configuration } from '../routing/configuration.js';
import type { ConfigurationDiff } from '../routing/configuration-diff.js';
import type { QueueHomes } from '../routing/queue-homes.js';
import type { NodeServices } from './node-services.js';
import type { StreamRouter } from './streams/stream-router.js';

/**
 * Everything a dispatcher needs from clustering. `ClusterNode` implements it for a cluster member and `standalone` for
 * a single dispatcher. This file has only types, so a standalone dispatcher loads nothing from this folder.
 */
export interface Cluster {
  /** Routes streams to their owner nodes and reports membership. Undefined when standalone. */
  readonly router: StreamRouter | undefined;
  /** RPC calls and tunnels to other nodes. Undefined when standalone. */
  readonly services: NodeServices | undefined;
  /** Proxies for queues stored on other nodes. Undefined when standalone. */
  readonly queues: RemoteQueueRouter | undefined;
  /** Additional addresses that the dispatcher listens on for other nodes. */
  readonly listen: readonly string[];
  /** Whether the dispatcher is a cluster member that may own streams and is not leaving. True when standalone. */
  readonly isMember: boolean;
  /** Whether the claims of command keys are being written or released. */
  readonly isClaiming: boolean;
  /** Why the node serves only the admin views: another process has taken its name, or it disagrees with its cluster. */
  readonly exclusion: string | undefined;

  /** Called with the store open, before the dispatcher listens. Undefined if there is nothing to wait for. */
  prepare(): Promise<void> | undefined;
  /** Joins the cluster. Called once the dispatcher is listening. */
  open(): void;
  /** Hands this node's streams over to other nodes. Undefined if there is nothing to wait for. */
  leave(): Promise<void> | undefined;
  close(): Promise<void>;

  /** @throws TrunklineError CONFIG_INVALID if a cluster cannot apply the change without a restart. */
  checkReload(diff: ConfigurationDiff, next: Configuration): void;
  /** Announces a reloaded configuration. `before` is the previous assignment of queues to nodes. */
  reloaded(before: QueueHomes): void;

  /** Closes the session if this node is excluded, so that the client fails over. Returns true if it did. */
  turnsAway(peer: Peer): boolean;
  /** Returns the principal if the HELLO comes from another node, which bypasses client authentication. */
  authenticate(hello: payload.Hello): Principal | undefined;
  /** Returns the admission rules for the peer's subscriptions, or undefined if the rules for clients apply. */
  admissionFor(peer: Peer): Admission | undefined;
  /** Whether the configuration assigns a queue with this code to any node. */
  hasQueue(code: number): boolean;
  /** Whether a REQUEST may address a queue that was declared at run time on another node. */
  mayBeRemoteQueue(peer: Peer, code: number, batch: Uint8Array, at: number): boolean;

  /** Handles the control messages that only a cluster uses: SHARE, POSITION and AGAIN. */
  control(peer: Peer, type: number, batch: Uint8Array, at: number): void;
  /** Handles consecutive RPC or tunnel messages. Returns false if the peer is not a cluster node. */
  data(peer: Peer, batch: Uint8Array, start: number, end: number): boolean;
  /**
   * Resumes deliveries from other nodes after the peer has granted flow-control credit or has become responsive again.
   */
  wake(peer: Peer): void;
  /** Closes the session of an unresponsive node. Returns false if the peer is not a node. */
  dropIfNode(peer: Peer): boolean;
  /**
   * Frees the resources that a closed session used on other nodes. `lost` is true if the session ended without a BYE
   * message.
   */
  closed(peer: Peer, lost: boolean): void;
}
