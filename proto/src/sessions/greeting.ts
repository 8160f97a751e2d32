import type { Link } from '../ports.js';
import { Type } from '../wire/header.js';
import * as payload from '../wire/payload.js';
import { singleMessage } from '../wire/single-message.js';
import type { SessionContext } from './session-types.js';
import { ownVersion } from './versions.js';

/**
 * Protocol extensions that this implementation supports. An extension is used only with a peer that also lists it
 * (PROTOCOL.md §18).
 */
export const FEATURES = [
  'notice',
  'verbs',
  'recall',
  'handback',
  'flow',
  'position',
  'keys',
  'known',
  'relay',
  'idle',
  'again',
  'node',
  'sync',
  'selector',
  'ids',
  'timestamp',
  'renew',
  'source',
  'answers',
  'tables',
  'runners',
  'calls',
  'load',
  'detach',
  'callers',
  'saved',
  'delta',
  'marks',
  'echo',
  'parts',
  'pause',
  'move',
  'leave',
  'post',
  'retract',
  'runs',
  'stop',
  'rpc',
  'commands',
  'permanent',
  'users',
  'declared',
  'push',
  'skip',
  'overdue',
  'late',
  'identity',
  'queries',
  'authorize',
] as const;
export type Feature = (typeof FEATURES)[number];

/** The session that sends a HELLO or WELCOME. */
interface Greeter {
  readonly link: Link;
  readonly isInitiator: boolean;
  readonly maxMessage: number;
  /** Random ID of the session, chosen by the connecting side. */
  readonly nonce: Uint8Array;
  /** Nonce (random ID) of the connecting side's previous session. Empty for the first session. */
  readonly previous: Uint8Array;
}

/** Credentials that the connecting side presents in HELLO: a token, or a CURVE public key with a proof of ownership. */
export type ShownCredentials = Partial<Pick<payload.Hello, 'token' | 'key' | 'proof'>>;

let lastListed: readonly string[] = [];
let lastKnown: readonly Feature[] = [];

/** Returns the known features among a peer's. Consecutive peers of one release share the list, which saves 400 bytes each. */
export function knownFeatures(listed: readonly string[]): readonly Feature[] {
  if (listed === lastListed) return lastKnown;
  lastListed = listed;
  const known = FEATURES.filter((feature) => listed.includes(feature));
  if (known.length !== lastKnown.length || known.some((feature, at) => feature !== lastKnown[at])) lastKnown = known;
  return lastKnown;
}

/** The clients that have failed to rebuild a value, and ask for whole values from then on. */
export const withoutDeltas = new WeakSet<SessionContext>();

/** Whether the session is the link of a relay or a cluster node to the dispatcher from which it gets streams. */
export const relaysStreams = ({ isRelay, isNodeLink }: SessionContext): boolean =>
  isRelay === true || isNodeLink === true;

function isListed(feature: Feature, context: SessionContext, { link, isInitiator }: Greeter): boolean {
  if (feature === 'node') return context.isNode === true;
  if (feature === 'move') return isInitiator || (context.isNode === true && context.takesClients?.() === true);
  if (feature === 'leave') return isInitiator || context.takesClients?.() === true;
  if (feature === 'post') return context.forwardsPost === true;
  if (feature === 'rpc') return context.callsNode === true;
  if (feature === 'retract') return !isInitiator;
  if (feature === 'runs' || feature === 'echo') return relaysStreams(context);
  if (feature === 'parts') return link.needsParts === true;
  if (feature === 'marks' || feature === 'identity') return !relaysStreams(context);
  if (feature === 'delta') return isInitiator && !withoutDeltas.has(context);
  return true;
}

/** Returns the fields that HELLO and WELCOME have in common. */
function greeting(context: SessionContext, session: Greeter): Omit<payload.Welcome, 'user'> {
  const { limits, identity } = context;
  return {
    nonce: session.nonce,
    instance: identity.instance,
    name: identity.name,
    heartbeatMs: limits.heartbeat,
    maxMessage: session.maxMessage,
    credit: limits.receiveWindow,
    features: FEATURES.filter((feature) => isListed(feature, context, session)),
    version: ownVersion(context),
  };
}

export function helloBatch(context: SessionContext, session: Greeter, credentials: ShownCredentials): Uint8Array {
  const fields = { ...greeting(context, session), ...credentials, previous: session.previous };
  return singleMessage({ type: Type.HELLO }, payload.hello.encode(fields));
}

export function welcomeBatch(context: SessionContext, session: Greeter, user: string): Uint8Array {
  return singleMessage({ type: Type.WELCOME }, payload.welcome.encode({ ...greeting(context, session), user }));
}
