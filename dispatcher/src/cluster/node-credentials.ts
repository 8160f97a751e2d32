import { type Random, sameText, TrunklineError } from '@trunkline/proto/internal';
import { NODE } from '../access/access.js';
import type { AuthResult } from '../access/authenticator.js';
import type { Peer } from '../peers/peer.js';
import { hexText } from './membership/membership.js';

const TOKEN_PREFIX = 'node ';

/** Whether the session belongs to another node of the cluster. */
export const isNode = (peer: Peer): boolean => peer.principal === NODE;

/** Authenticates other nodes by a random token that this node publishes in its lease. */
export class NodeCredentials {
  readonly token: string;

  constructor(random: Random) {
    this.token = TOKEN_PREFIX + hexText(random.bytes(16));
  }

  matches(token: string): boolean {
    return sameText(token, this.token);
  }

  /**
   * Authenticates another node, or returns undefined if the token is not a node token. An outdated node token is
   * rejected, because treating a node as an anonymous client could make requests loop between nodes.
   */
  identify(token: string): AuthResult | undefined {
    if (!token.startsWith(TOKEN_PREFIX)) return undefined;
    return this.matches(token) ? NODE : new TrunklineError('UNAUTHENTICATED');
  }
}
