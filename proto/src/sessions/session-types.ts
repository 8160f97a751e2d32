import type { ErrorCode, TrunklineError } from '../errors.js';
import type { FaultListener } from '../fault.js';
import type { Clock, Random } from '../ports.js';
import type { Timers } from '../timers.js';
import type { HeaderFault } from '../wire/header.js';
import type { Flusher } from './flusher.js';
import type { Session } from './session.js';
import type { Turns } from './turns.js';

/**
 * Identity of a process, exchanged in HELLO and WELCOME.
 * @internal
 */
export interface Identity {
  /** Random ID chosen once per process. A new ID at the same address means that the peer restarted. */
  readonly instance: Uint8Array;
  /** Display name, never used for authentication. */
  readonly name: string;
}

/** Timeouts and size limits of a session. */
export interface SessionLimits {
  /** Interval between heartbeats sent to the peer, in milliseconds. Default: 2,000. */
  readonly heartbeat: number;
  /**
   * Number of missed heartbeats after which the peer counts as unresponsive. The session then ends, unless `patience`
   * allows more time. Default: 3.
   */
  readonly livenessFactor: number;
  /**
   * Total time that a connected peer may be unresponsive before its session ends, in milliseconds. Default: 0 (the
   * session ends after `livenessFactor` missed heartbeats).
   */
  readonly patience?: number;
  /** Maximum size of a received message, in bytes. Default: 64 MiB. */
  readonly maxMessage: number;
  /** Flow-control window: the maximum amount of received data that is not yet processed, in bytes. Default: 4 MiB. */
  readonly receiveWindow: number;
  /** Initial delay before HELLO is retried, in milliseconds. It doubles up to `helloCap`. Default: 250. */
  readonly helloAfter: number;
  /** Maximum delay between HELLO retries, in milliseconds. Default: 5,000. */
  readonly helloCap: number;
}

/** @internal */
export const defaultSessionLimits: Required<SessionLimits> = {
  heartbeat: 2000,
  livenessFactor: 3,
  patience: 0,
  maxMessage: 64 * 1024 * 1024,
  receiveWindow: 4 * 1024 * 1024,
  helloAfter: 250,
  helloCap: 5000,
};

/**
 * Dependencies and settings of a session, on both the connecting and the accepting side.
 * @internal
 */
export interface SessionContext {
  readonly clock: Clock;
  readonly timers: Timers;
  readonly random: Random;
  readonly flusher: Flusher;
  /** Process-wide scheduler for work that continues in a later time slice. */
  readonly turns: Turns;
  /** Calls `run` after pending network input has been processed. */
  readonly afterInput?: (run: () => void) => void;
  readonly identity: Identity;
  /** The product version that this side reports. Default: that of this package. */
  readonly version?: string;
  readonly limits: SessionLimits;
  /** Whether to announce this process as a cluster node, so that clients can fail over quickly to another node. */
  readonly isNode?: boolean;
  /** @internal Whether the session forwards HTTP posts to the home of their queues, one at a time. */
  readonly forwardsPost?: boolean;
  /** @internal Whether the session carries remote calls to another node (PROTOCOL.md §23.2). */
  readonly callsNode?: boolean;
  /** @internal Whether this dispatcher takes the clients of those that are cut off or stopping (PROTOCOL.md §23.3). */
  readonly takesClients?: () => boolean;
  /** Whether the session is a relay's, which measures the delay of its link instead of being paced. */
  readonly isRelay?: boolean;
  /** @internal Whether the session is the link of one cluster node to another. */
  readonly isNodeLink?: boolean;
  /** Whether timers may run only when data arrives, as in a hidden browser tab. */
  readonly mayDelayTimers?: boolean;
  readonly onFault?: FaultListener;
  /** Called when a session ignores a malformed or unexpected message. */
  readonly onMalformed?: (fault: string) => void;
  /**
   * Allocates plain Uint8Arrays for messages. The memory may be uninitialized, because every byte is overwritten.
   * Default: zeroed arrays.
   */
  readonly allocate?: (bytes: number) => Uint8Array;
}

/**
 * Callbacks for session events. They are called synchronously and must not throw.
 * @internal
 */
export interface SessionEvents {
  onOpen(session: Session): void;
  /** A control message arrived that the session does not handle itself. `at` is its offset in `batch`. */
  onControl(session: Session, type: number, batch: Uint8Array, at: number): void;
  /**
   * Called with `count` consecutive data messages whose headers have the same type, line ID and generation. A message
   * flagged FINAL, SNAPSHOT or SNAPSHOT_END always arrives alone. After processing the messages, call `consume` to
   * return their flow-control credit.
   */
  onData(session: Session, batch: Uint8Array, start: number, end: number, count: number): void;
  /** Called when the peer grants more flow-control credit, so that sending can resume. */
  onCredit(session: Session): void;
  /**
   * Called when a connected peer becomes unresponsive, and when it responds again. `session.busy` holds the new state.
   */
  onBusy?(session: Session): void;
  /** Whether no other peer depends on this one, so that it may pause its heartbeats (PROTOCOL.md §34.2). */
  mayPause?(session: Session): boolean;
  /** Called, possibly repeatedly, while one large batch has been arriving for more than 5 seconds, or a MARK has. */
  onDelay?(session: Session): void;
  /** The session ended. This callback runs exactly once and is always the last. */
  onClosed(session: Session, reason: TrunklineError): void;
}

/**
 * Numbers of protocol violations by kind, for metrics.
 * @internal
 */
export type FaultCounters = Partial<Record<HeaderFault | 'payload' | 'unexpected', number>>;

/**
 * State of a session. In `leaving`, this side has sent BYE and still processes the peer's in-flight messages.
 * @internal
 */
export type SessionState = 'connecting' | 'open' | 'leaving' | 'closed';

/** Reports that an operation is waiting for a dispatcher or a provider. The operation has not failed. */
export interface WaitingEvent {
  /** Cause of the wait, such as DISCONNECTED or NOT_PROVIDED. */
  readonly code: ErrorCode;
  /** Human-readable description of the missing dispatcher or provider. */
  readonly message: string;
}
