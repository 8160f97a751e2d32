import { Type } from '../wire/header.js';
import * as payload from '../wire/payload.js';
import { singleMessage } from '../wire/single-message.js';
import type { SessionContext } from './session-types.js';

/**
 * What this end understands beyond the first edition of version 1. What a feature adds to the wire goes only to a peer
 * that named it (PROTOCOL.md §18).
 */
export const FEATURES = [
  'notice',
  'verbs',
  'recall',
  'flow',
  'position',
  'keys',
  'known',
  'relay',
  'again',
  'node',
  'sync',
] as const;
export type Feature = (typeof FEATURES)[number];

/** Names that the initiator chose. */
export interface SessionNames {
  readonly nonce: Uint8Array;
  /** Of the session that it lost last; empty: there was none. */
  readonly previous: Uint8Array;
}

/** What the initiator shows to be let in: a token, or the key that it has in CURVE with a proof. */
export type ShownCredentials = Partial<Pick<payload.Hello, 'token' | 'key' | 'proof'>>;

/** What both ends say of themselves. */
function greeting({ limits, identity, isNode }: SessionContext, nonce: Uint8Array): payload.Welcome {
  return {
    nonce,
    instance: identity.instance,
    name: identity.name,
    heartbeatMs: limits.heartbeat,
    maxMessage: limits.maxMessage,
    credit: limits.receiveWindow,
    features: FEATURES.filter((feature) => feature !== 'node' || isNode === true),
  };
}

export function helloBatch(
  context: SessionContext,
  { nonce, previous }: SessionNames,
  credentials: ShownCredentials,
): Uint8Array {
  const fields = { ...greeting(context, nonce), ...credentials, previous };
  return singleMessage({ type: Type.HELLO }, payload.hello.encode(fields));
}

export function welcomeBatch(context: SessionContext, nonce: Uint8Array): Uint8Array {
  return singleMessage({ type: Type.WELCOME }, payload.welcome.encode(greeting(context, nonce)));
}
