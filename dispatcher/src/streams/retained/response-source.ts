import type { Equality } from '../../filters/index.js';

/** Maximum number of filtered-out responses that a reader skips in one call. */
export const MAX_SKIPPED = 256;
/** A filter that parses bodies examines this many bytes in about the time of another small response. */
const BYTES_PER_ROW = 256;

/** Returns the cost of parsing a response's body, in small responses. */
export const rowsToParse = ({ length }: Uint8Array): number => Math.ceil(length / BYTES_PER_ROW);

/** Earlier responses of a stream, from which a snapshot is read: its retained responses, or its answer so far. */
export interface ResponseSource {
  /** Highest sequence number of a response that can no longer be read, or 0. */
  readonly dropped: number;
  /**
   * Returns a reader for the current responses with a sequence number above `after`.
   * @param resumes True if the subscriber may already know keys, and so needs the tombstones too.
   * @param keys The only keys that the subscriber can receive, if they are known. Others may then be left out.
   * @param equalities Conditions without which a response may be left out too.
   */
  read(after: number, resumes: boolean, keys?: readonly string[], equalities?: readonly Equality[]): ResponseReader;
  /** Calls `each` for every response with a sequence number above `after`. */
  visit(after: number, each: (message: Uint8Array) => void): void;
}

/** Cursor over responses, in sequence order. */
export interface ResponseReader {
  /** True once all responses have been read. */
  readonly isOver: boolean;
  /** Estimated number of responses that the reader examines. */
  readonly rows: number;
  /** Number of times that unread responses were evicted to stay within a memory limit. */
  readonly losses: number;
  /**
   * Returns the next response that passes `wanted`, without consuming it. Undefined if the reader is finished, or if
   * many responses were skipped and the caller should retry in a later time slice.
   */
  peek(wanted: (message: Uint8Array) => boolean): Uint8Array | undefined;
  /** Consumes the current response. */
  advance(): void;
  /** Protects the unread responses from being replaced until `close`. */
  hold(): void;
  close(): void;
}
