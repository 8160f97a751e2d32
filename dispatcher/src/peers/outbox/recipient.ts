import type { Overflow } from '../../routing/service.js';
import type { OutboxEntry } from './outbox-entry.js';
import type { OutboxPort } from './outbox-port.js';

/** A range of responses that were dropped for a subscriber. */
export interface Missed {
  count: number;
  /** Sequence number of the first dropped response. */
  first: number;
  last: number;
}

/** A subscriber as seen by the outbox. */
export interface Recipient {
  /** The overflow policy, which applies to this subscriber's responses while the session has no credit. */
  overflow: Overflow;
  /** Whether the subscriber receives every response of its stream, so that its sequence numbers are consecutive. */
  readonly consecutive: boolean;
  /** Whether the responses belong to an answer that must arrive whole. */
  readonly readsAnswer: boolean;
  /** True once the client has cancelled the subscription. No further messages are sent. */
  left: boolean;
  /** The subscriber's newest outbox entry, which links to its older entries. */
  newestEntry: OutboxEntry | undefined;
  /** Records that a buffered response was replaced by a newer response with the same key. */
  conflate(): void;
  /** Whether a late subscriber skips to the newest response per key (PROTOCOL.md §49). */
  readonly maySkip?: boolean;
  /** Counts responses at the moment they are skipped. */
  skip?(count: number): void;
  /** Sends the GAP for responses that were skipped before the next one. */
  reportSkipped?(count: number): void;
  /** Called before buffered responses are sent to a subscriber that may skip. */
  dequeuing?(entry: OutboxEntry): void;
  /** Whether each response matters, so that a replaced one needs a gap. */
  readonly readsEvents?: boolean;
  /** Sends that gap at once. */
  reportReplaced?(): void;
  /** Counts dropped responses at the moment they are dropped. */
  miss(count: number): void;
  /** Counts the bytes of responses that a shutdown drops because the session has already been sent BYE. */
  missAfterBye?(bytes: number): void;
  /** Sends a GAP. `isAll` is true if no further messages are buffered for the subscriber. */
  sendGap(missed: Missed, isAll: boolean): void;
  /** Whether the responses must be sent with `sendDeltas`. */
  readonly takesDeltas?: boolean;
  sendDeltas?(port: OutboxPort, buffer: Uint8Array, start: number, end: number): void;
  /** Called after a buffered message was sent, with the time at which it was buffered if it is a response. */
  dequeued?(since?: number): void;
  /** Called before the first tombstone of a round that has skipped responses, and after the round. */
  reportRound?(isOpen: boolean): void;
  /** Whether the response that is being delivered adds a key to a table, so that it and its tombstone cancel out. */
  addsKey?(sequence: number): boolean;
}

/** A session's subscription to a stream, shared by one or more of the session's requests. */
export interface Subscriber extends Recipient {
  /** Service code of the stream. */
  readonly code: number;
  /** The stream's params, with one character per byte. */
  readonly params: string;
  /** Number of dropped responses that have not been reported in a GAP yet. */
  readonly unreported: number;
  requests(): Iterable<number>;
  /** Returns the IDs of the requests that have not been accepted yet. */
  pending(): Iterable<number>;
  /** Removes a request. Returns true if the subscriber has other requests. */
  removeRequest(request: number): boolean;
  /** Handles a REQUEST whose ID is already in use. Returns false if the REQUEST names a different stream. */
  repeat(request: number, code: number, params: string, removals?: boolean): boolean;
  /** Removes the subscriber from its stream. */
  leave(): void;
  /** Keeps counting missed responses after the session was lost. Returns false if no counting is needed. */
  keepCounting(): boolean;
}
