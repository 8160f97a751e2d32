/** Number of responses that a filtered snapshot examines in one step. */
export const STEP_ROWS = 256;

/** The retained responses for a new subscriber. The outbox reads them oldest first, as the session's credit allows. */
export interface Snapshot {
  /** True once all responses have been read, or the request has been cancelled. */
  readonly isOver: boolean;
  readonly code: number;
  readonly isFiltered: boolean;
  /** Estimated number of responses to examine. */
  readonly rows: number;
  /**
   * Returns the next response without consuming it. Undefined if the snapshot is finished, or if many responses were
   * examined and the caller should retry in a later time slice.
   */
  peek(): Uint8Array | undefined;
  /** Completes the header of a copy of the current response, which begins at offset `at`. */
  address(target: Uint8Array, at: number): void;
  /** Consumes the current response, whose size is `bytes`. */
  advance(bytes: number): void;
  /** Records that the current response is skipped because it exceeds the subscriber's maximum message size. */
  miss(message: Uint8Array): void;
  /** Returns a GAP for the skipped responses, if any. The GAP must be sent before the next response. */
  takeGap(): Uint8Array | undefined;
  /** Returns the messages that conclude the snapshot: SNAPSHOT_END and any control messages. */
  end(): readonly Uint8Array[];
  /** Protects the unread responses from eviction until `close`. Repeated calls have no effect. */
  hold(): void;
  close(): void;
}

/** Placeholder for a snapshot that was moved to another outbox entry. */
export const EMPTY_SNAPSHOT: Snapshot = {
  isOver: true,
  code: 0,
  isFiltered: false,
  rows: 0,
  peek: () => undefined,
  address: () => {},
  advance: () => {},
  miss: () => {},
  takeGap: () => undefined,
  end: () => [],
  hold: () => {},
  close: () => {},
};
