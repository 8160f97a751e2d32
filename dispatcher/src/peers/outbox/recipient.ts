import type { Overflow } from '../../table/service.js';
import type { OutboxEntry } from './outbox-entry.js';

/** Responses that a subscriber does not get. */
export interface Missed {
  count: number;
  /** Sequences. */
  first: number;
  last: number;
}

/** The subscriber that a response in an outbox is for. */
export interface Recipient {
  /** What the outbox does with responses for it while the session has no credit. */
  readonly overflow: Overflow;
  /** Whether it gets every response of its stream, so that the sequences of a run have no gaps. */
  readonly consecutive: boolean;
  /** Set when the session cancelled the subscription: nothing is sent for it any more. */
  left: boolean;
  /** The newest of its entries in the outbox, which links to the older ones. */
  newestEntry: OutboxEntry | undefined;
  /** Notes that a newer response of the same key replaced one that waited. */
  conflate(): void;
  /** Counts responses that are not delivered, as soon as that is known. */
  miss(count: number): void;
  /** Sends a GAP. `isAll`: nothing waits behind it. */
  sendGap(missed: Missed, isAll: boolean): void;
}

/** A session's place among the subscribers of a stream, for one or several of its requests. */
export interface Subscriber extends Recipient {
  /** Service code of the stream. */
  readonly code: number;
  /** Its params, one character a byte. */
  readonly params: string;
  /** Responses that are counted as missed, and of which no GAP has told. */
  readonly untold: number;
  requests(): Iterable<number>;
  /** Requests that are not answered yet. */
  pending(): Iterable<number>;
  /** Returns whether the subscriber has another request. */
  removeRequest(request: number): boolean;
  /** Handles a REQUEST whose id is in use. Returns false if it is for another stream. */
  repeat(request: number, code: number, params: string): boolean;
  /** Removes the subscriber from its stream. */
  leave(): void;
  /** Its session was lost: counts what it misses until it is back. Returns false if nothing has to be counted. */
  keepCounting(): boolean;
}
