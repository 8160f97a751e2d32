import type { Peer } from '../../peers/peer.js';
import type { QueueMessages } from '../../protocol/queue-messages.js';
import type { RemoteQueueSession } from '../../protocol/remote-queues.js';
import type { LinkSenders } from '../rpc/link-senders.js';
import type { NodeGreeting, NodeNetwork, NodeSession } from '../rpc/node-session.js';
import type { HeldPosts } from './held-posts.js';
import type { PinnedPosts } from './pinned-posts.js';
import type { PostSessions } from './post-sessions.js';
import type { RemotePublishers } from './remote-publishers.js';

/** Minimum receive window of a session, in bytes. */
const MIN_WINDOW = 1024;

/** Lets HTTP posts outlast a planned handover of their home. */
export interface Handovers extends Pick<QueueMessages, 'returnPost' | 'adoptPost'> {
  /** Whether the home has announced its absence. */
  isPlanned(home: string): boolean;
}

/** What all proxies of a node share. */
export interface Proxying {
  readonly network: NodeNetwork;
  readonly handovers: Handovers;
  readonly posts: PostSessions;
  readonly pinned: PinnedPosts;
  readonly held: HeldPosts;
  readonly senders: LinkSenders;
  /** Returns the name of a configured queue, or an empty string. */
  readonly nameOf: (code: number) => string;
  /** The posts that are still on their way although their senders have left. */
  readonly abandoned: Set<{ finish(code: 'SHUTTING_DOWN'): void }>;
}

/** Represents one client at the node that stores its queues (the home node). */
export interface QueueProxy extends RemoteQueueSession {
  readonly publishers: RemotePublishers;
  /** Undefined while a post waits for its turn without a session. */
  readonly home: NodeSession | undefined;
  readonly inFlightCount: number;
  readonly hasUnansweredPost: boolean;
  /** Resumes deliveries to a client that has granted flow-control credit or has become responsive again. */
  wake(): void;
  /** @param lost True if the client's session ended abruptly, without a BYE message. */
  close(lost: boolean): void;
  /**
   * Ends the proxy because this node has become the home, and asks the client to repeat its requests. A client does not
   * repeat a request that is still unanswered, so such a request is passed to `local`.
   */
  dissolve(local: Pick<QueueMessages, 'adopt'>): void;
}

/** Returns the name and limits with which a proxy opens its session. */
export function proxyGreeting({ session, core, name }: Peer, { self }: NodeNetwork): NodeGreeting {
  // Let the node that stores the queues send at most half of the client's flow-control window. Queue deliveries in
  // flight then still fit if other traffic has used the other half.
  const half = Math.floor(Math.min(session.peerWindow, core.context.limits.receiveWindow) / 2);
  return {
    name: `node ${self} for ${name}`.toWellFormed(),
    limits: { maxMessage: session.peerMaxMessage, receiveWindow: Math.max(MIN_WINDOW, half) },
  };
}
