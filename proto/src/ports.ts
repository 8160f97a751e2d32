/**
 * Interfaces through which the core reaches the outside world. The daemon and the SDKs supply real implementations, and
 * the simulator supplies simulated ones. The core never uses the clock, sockets or random numbers directly.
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
 * @internal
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
  /** Human-readable reason why an outgoing link is down, such as `ECONNREFUSED`. */
  readonly trouble?: string;
  /**
   * Sends one batch without blocking. The link takes ownership of the bytes, so the caller must not modify them
   * afterwards. A link that is down drops the batch.
   */
  send(batch: Uint8Array): void;
  /** Closes the link. No event is emitted afterwards. */
  close(): void;
  /**
   * Returns the milliseconds since part of an incomplete batch last arrived, or Infinity if none did. Receiving a large
   * batch can take longer than the liveness timeout.
   */
  partSilence?(): number;
  /** Number of bytes passed to `send` that the operating system has not accepted yet. */
  readonly unsent?: number;
  /**
   * Destroys the connection of an accepted link immediately and discards unsent data. Used when the peer has stopped
   * reading.
   */
  abandon?(): void;
}

/**
 * Reason passed to `onDown` when the peer is reachable but rejects the handshake. Retrying is unlikely to help.
 * @internal
 */
export const HANDSHAKE_REFUSED = 'handshake refused';

/**
 * Callbacks for link events. They are called synchronously and must not throw.
 * @internal
 */
export interface LinkEvents {
  /**
   * A batch arrived. It is always a plain Uint8Array, never a Buffer, whose `slice` would return a view instead of a
   * copy.
   */
  onBatch(link: Link, batch: Uint8Array): void;
  /** An outgoing link connected or reconnected. An accepted link starts with its first batch instead. */
  onUp?(link: Link): void;
  /**
   * The link lost its connection. An outgoing link reconnects automatically, but an accepted link is closed
   * permanently.
   */
  onDown?(link: Link, reason: string): void;
  /**
   * An accepted connection closed, but the transport cannot tell which. Sending on each link reveals the closed one.
   */
  onSuspect?(): void;
  /** A receive step (a limited number of batches) has ended, so output produced during the step should be flushed. */
  onStepEnd?(): void;
}

/** @internal */
export interface Listener {
  /** The listening address, with the port that the system chose in place of 0 or `*`. */
  readonly address: string;
  close(): Promise<void>;
}

/**
 * Carries batches between addresses without interpreting them.
 * @internal
 */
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
