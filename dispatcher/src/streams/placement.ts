import type { Provider } from '../providers/provider.js';
import type { Ending } from '../providers/upstream.js';
import type { Stream } from './stream.js';

/** A new owner gives sequences of a range of its own, of this size: they never fall, whoever owned the stream before. */
export const TERM = 2 ** 32;

const ELSEWHERE: Ending = { code: 'NOT_PROVIDED', message: 'another node owns the request', retryable: true };

/** Which node of a cluster asks the providers for a request. */
export interface Placement {
  /** Its name; undefined: nobody does. */
  ownerOf(code: number, params: string): string | undefined;
  /** Whether this dispatcher does. */
  isHere(code: number, params: string): boolean;
  /** Who is asked instead of a provider; empty: nobody can be asked now. Undefined: a provider is asked. */
  remoteProviders(stream: Stream): readonly Provider[] | undefined;
  /** The stream goes to its owner, if that is another one. It may end by that. */
  follow(stream: Stream): void;
  readonly history: OneHistory;
}

/** What lets a subscriber go on at any node. */
export interface OneHistory {
  /** Identifies the history of a stream on all nodes. The bytes are valid until the next call. */
  epochOf(stream: Pick<Stream, 'code' | 'params'>): Uint8Array;
  isEpochOf(stream: Pick<Stream, 'code' | 'params'>, epoch: Uint8Array): boolean;
  closed(stream: Stream): void;
  /** Somebody goes on where he was, which may be behind all that this node has. */
  reached(stream: Stream, sequence: number): void;
  /** The highest such sequence; 0: none. */
  furthest(stream: Stream): number;
}

/** The nodes have changed: closes the upstreams of a stream that are not the owner's, and asks the owner. */
export function followOwner(stream: Stream, placement: Placement): void {
  const isHere = placement.isHere(stream.code, stream.params);
  const owner = isHere ? [] : (placement.remoteProviders(stream) ?? []);
  for (const upstream of stream.upstreams) {
    const { provider } = upstream;
    if (isHere ? provider.isNode : !owner.includes(provider)) stream.leaveUpstream(upstream, true);
  }
  if (!isHere) sendNodesAway(stream);
  if (!isHere && stream.members === 0 && !stream.pinned) stream.close();
  else if (!stream.served) stream.assign();
}

/** Other nodes have to ask the owner themselves: a request never takes more than one step. */
function sendNodesAway(stream: Stream): void {
  for (const node of stream.nodes) stream.endFor(node, ELSEWHERE);
}

export const isAnswered = (stream: Stream): boolean => stream.upstreams.some(({ state }) => state === 'live');

/** Tells subscribers that nobody answers, if that is so since the owner has changed. */
export function missOwner(stream: Stream): void {
  if (stream.status !== 'live' || isAnswered(stream)) return;
  stream.becomeStale('the owner has changed', stream.upstreams[0]?.provider.label ?? '');
}

/** The history goes on behind this sequence. Nobody knows what came before it and is not here. */
export function skipTo(stream: Stream, sequence: number): void {
  if (sequence <= stream.sequence) return;
  stream.reach(sequence);
  if (stream.history !== undefined) stream.history.dropped = sequence;
}

/** Whether two sequences are of different owners, so that their difference says nothing. */
export const isOtherTerm = (one: number, other: number): boolean => Math.floor(one / TERM) !== Math.floor(other / TERM);
