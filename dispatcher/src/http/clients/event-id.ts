import { invalidOption } from './options.js';

/** The ID of an `end` event. A client that reconnects with it gets status 204, which stops an `EventSource`. */
export const END_ID = 'end';

/** Ends the IDs of a client that has yet to receive its first value. */
export const EMPTY_SUFFIX = '.e';

/**
 * Where a stream resumes. The text form is `EPOCH.SEQUENCE`, or `EPOCH.SEQUENCE.COUNT.SESSION` (PROTOCOL.md §18.4).
 * `EMPTY_SUFFIX` may follow either.
 */
export interface EventId {
  /** The stream's epoch in Base64url. */
  readonly epoch: string;
  readonly sequence: number;
  /** Number of responses that the dispatcher had counted for the subscription, or 0. */
  readonly count: number;
  /** Nonce of the session that holds the count, in Base64url. May be empty. */
  readonly session: string;
  /** Whether the client has received no response, in any epoch. */
  readonly empty: boolean;
}

export const toBase64 = (bytes: Uint8Array): string => Buffer.from(bytes).toString('base64url');
export const fromBase64 = (text: string): Uint8Array => new Uint8Array(Buffer.from(text, 'base64url'));

/** @throws TrunklineError OPTION_INVALID */
export function parseEventId(text: string): EventId {
  const [, epoch, sequence, count = '0', session = '', suffix] =
    /^([\w-]{2,84})\.(\d{1,16})(?:\.(\d{1,16})\.([\w-]{12}))?(\.e)?$/.exec(text) ?? [];
  if (epoch === undefined || ![sequence, count].every((digits) => Number.isSafeInteger(Number(digits)))) {
    throw invalidOption('Last-Event-ID and after must be the id of an event');
  }
  return { epoch, sequence: Number(sequence), count: Number(count), session, empty: suffix !== undefined };
}
