/**
 * Interfaces to the clock, the network and random numbers. The protocol logic uses only these interfaces, so that tests
 * can substitute simulated implementations for the real ones of the daemon and the SDKs.
 */

/**
 * Monotonic clock in milliseconds, independent of the system date.
 * @internal
 */
export interface Clock {
  now(): number;
}

/**
 * Time since the machine booted. It includes time spent asleep and is not affected by changes to the system date.
 * @internal
 */
export interface Uptime {
  readonly ms: number;
  /** Boot ID of the machine. Empty if the operating system provides none. */
  readonly run: string;
}

/**
 * Source of random numbers for jitter, instance IDs and epochs.
 * @internal
 */
export interface Random {
  /** Returns a uniformly distributed number in [0, 1). */
  next(): number;
  bytes(length: number): Uint8Array;
}

/**
 * A transport-level channel to one peer. A link preserves the order of batches, and loses batches in flight only when
 * its connection breaks.
 */
export interface Link {
  /** Identifies the link in logs by its address and peer. */
  readonly label: string;
  /**
   * IP address of the peer of an accepted link, or `ipc` for a Unix domain socket. Undefined if the transport does not
   * know the address.
   */
  readonly remoteAddress?: string | undefined;
  /** Whether an accepted link is encrypted and its peer has authenticated with a key (CURVE). */
  readonly encrypted?: boolean;
  /** Whether the link is an accepted WebSocket, whose peer may be a page on a slow network. */
  readonly isWebSocket?: boolean;
  /**
   * Set on the in-memory link of a plain HTTP request. `linger` is the minimum time for which the request's stream stays
   * open after the client has left, in milliseconds. `resumes` has the stream's epoch and the previous session's nonce
   * from the request's event ID. The nonce can be empty, and that session can still be open. `isCall` is true for any
   * request other than a stream, which the HTTP server has already counted toward the rate limits.
   */
  readonly http?: {
    readonly linger: number;
    readonly isCall?: boolean;
    readonly resumes?: { readonly epoch: Uint8Array; readonly nonce: Uint8Array } | undefined;
  };
  /**
   * Set if the peer is part of this process, so that its session needs neither a handshake nor heartbeats. `allocate`
   * replaces that of the session's context.
   * @internal
   */
  readonly inProcess?: { readonly allocate: (bytes: number) => Uint8Array };
  /** Human-readable reason why an outgoing link is down, such as `ECONNREFUSED`. */
  readonly trouble?: string;
  /**
   * Sends one batch without blocking. The link takes ownership of the bytes, so the caller must not modify them
   * afterwards. A link that is down drops the batch.
   */
  send(batch: Uint8Array): void;
  /** Writes the batches that `send` has gathered. Absent if the transport does not gather batches. */
  flush?(): void;
  /** Closes the link. No event is emitted afterwards. */
  close(): void;
  /**
   * Returns the milliseconds since part of an incomplete batch last arrived, or Infinity if no part has arrived. This
   * value keeps a session from timing out while a large batch is still being received. Undefined if the link cannot
   * tell.
   */
  partSilence?(): number | undefined;
  /** Whether the link sees a large batch arriving only if the peer sends it in parts (PROTOCOL.md §34.1). */
  readonly needsParts?: boolean;
  /** Makes the link send large batches in parts from now on. */
  useParts?(): void;
  /** Number of bytes passed to `send` that the operating system has not accepted yet. */
  readonly unsent?: number;
  /** True while the link refers to no batch that it was given, so that the sender may reuse their memory. */
  readonly isDrained?: boolean;
  /**
   * Destroys the connection immediately and discards unsent data. Used when the peer has timed out. An outgoing link
   * then reconnects, because a new connection may work where the old one is silent.
   */
  abandon?(): void;
  /** @internal Makes an accepted link close its connection before it has buffered a larger batch. */
  limitBatches?(bytes: number): void;
  /** @internal Gives the handshake of a new outgoing link at least this many milliseconds. */
  extendHandshake?(ms: number): void;
}

/**
 * Reason passed to `onDown` when the peer is reachable but rejects the handshake. Retrying is unlikely to help.
 * @internal
 */
export const HANDSHAKE_REFUSED = 'handshake refused';

/**
 * The `trouble` of a link whose peer is reachable but silent: busy, stopped, or a server of another protocol.
 * @internal
 */
export const UNANSWERED = 'handshake timed out';

/** Callbacks for link events. They are called synchronously and must not throw. */
export interface LinkEvents {
  /**
   * Called for each received batch. The batch is a plain Uint8Array, never a Buffer, so `slice` always makes a copy.
   */
  onBatch(link: Link, batch: Uint8Array): void;
  /**
   * Called when an outgoing link connects or reconnects. It is not called for an incoming link, whose first event is
   * `onBatch`.
   */
  onUp?(link: Link): void;
  /**
   * Called when the link loses its connection. An outgoing link then reconnects automatically, but an incoming link
   * stays closed.
   */
  onDown?(link: Link, reason: string): void;
  /**
   * Called when an incoming connection has closed but the transport cannot tell which one. To find the closed link,
   * send a message on every link.
   */
  onSuspect?(): void;
  /**
   * Called after the transport has delivered a group of received batches (a receive step). Buffered replies should be
   * flushed now.
   */
  onStepEnd?(): void;
}

export interface Listener {
  /** The listening address, with the port that the system chose in place of 0 or `*`. */
  readonly address: string;
  close(): Promise<void>;
}

/** Carries batches between addresses without interpreting them. */
export interface Transport {
  /** Named counters for monitoring. */
  readonly counters?: object;
  /**
   * Starts listening on an address.
   * @throws TrunklineError ADDRESS_INVALID or ADDRESS_IN_USE.
   */
  listen(address: string, events: LinkEvents): Promise<Listener>;
  /**
   * Opens an outgoing link. An unreachable peer is not an error, because the link keeps retrying.
   * @throws TrunklineError ADDRESS_INVALID
   */
  dial(address: string, events: LinkEvents): Link;
}

/** Structured logger with pino's calling convention. Trunkline logs state changes, never individual messages. */
export interface Log {
  debug(fields: object, message: string): void;
  info(fields: object, message: string): void;
  warn(fields: object, message: string): void;
  error(fields: object, message: string): void;
}

const ignore = () => {};
/** @internal */
export const silentLog: Log = { debug: ignore, info: ignore, warn: ignore, error: ignore };
