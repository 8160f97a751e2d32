/*
 * Header values that select the meaning of a control message. Sections and rules refer to PROTOCOL.md. See also
 * `LoadPhase`, `DeltaStep`, `BEHIND_LATE` and `BEHIND_ROUND`.
 */

/**
 * The `code` of a message about the whole session: a STATUS with a source report or grants (§26, §30.1), an AGAIN about
 * leaving the dispatcher (§23.3, §23.4), or a NOTICE for a provider or publisher (§18.1).
 */
export const NO_SERVICE = 0;

/**
 * The `line` of a message about no single request: a SYNC that confirms a provider's cancellations (§23), or a STATUS
 * that invalidates a service's results (§33.4).
 */
export const NO_LINE = 0;

/** The `sequence` of a DELTA that empties every slot of its line (§35). */
export const ALL_SLOTS = 0;

/** The `sequence` of a REQUEST or PROBE to a provider (§31.2). */
export const UpstreamRequest = {
  PLAIN: 0,
  /** The stream retains the last response per key. */
  TABLE: 1,
  /** Only to a runner: the stream has no execution key and is no table, so an equal one may have its answer (§30.2). */
  SHARED: 2,
} as const;

/** The `sequence` of a CANCEL to a provider (PROTOCOL.md §32.1). */
export const UpstreamCancel = {
  PLAIN: 0,
  /** The handler may hang, so the request's next handler does not wait for it. */
  DETACHED: 1,
} as const;

/** The `sequence` of a provider's REFUSED (§43.3). */
export const UpstreamRefusal = {
  PLAIN: 0,
  /** No handler has been called for the command. */
  NOT_STARTED: 1,
} as const;

/** The `sequence` of a provider's WITHDRAW (§41). */
export const Withdrawal = {
  PLAIN: 0,
  /** The provider takes no new requests, and finishes its running calls. */
  STOP: 1,
} as const;

/** The `sequence` of a CANCEL from a relay (§18.1). */
export const RelayCancel = {
  PLAIN: 0,
  /** Cancels the request only if no provider has it. */
  IF_UNSERVED: 1,
} as const;

/** The `sequence` of a ROUTES query (§48). */
export const RoutesQuery = {
  PLAIN: 0,
  /** Also asks what the dispatcher declares and retains for each service. */
  WITH_SERVICES: 1,
} as const;

/** The `sequence` of a provider's STATUS `stale` (§26). */
export const StaleKind = {
  /** The next response ends the outage. */
  PLAIN: 0,
  /** The handler has not started, so the service's deadline still applies. */
  NOT_ACCEPTED: 1,
  /** The responses up to the next STATUS are outdated, so they do not end the outage. */
  OUTDATED: 2,
} as const;

/** The `sequence` of an IDLE from a relay or node (M-151). */
export const StreamUse = {
  IN_USE: 0,
  IDLE: 1,
  /** These three say who waits for the stream's outcome, and leave it idle or in use (§27). */
  CALLER_WAITS: 2,
  READERS_WAIT: 3,
  NOBODY_WAITS: 4,
  /** Sets `accepted_before` for a request that has been sent. This too leaves it idle or in use. */
  ACCEPTED_BEFORE: 5,
} as const;

/** The `sequence` of a SKIP, which says whether responses are skipped for a late reader (§49). */
export const SkipMode = {
  NEVER: 0,
  /** With a gap. From a relay or node: its link may skip. */
  REPORTED: 1,
  /** Without a gap. */
  QUIET: 2,
} as const;

/** The `sequence` of an AGAIN that asks a client to find another dispatcher (§23.3, §23.4). */
export const LeaveCause = {
  CUT_OFF: 0,
  STOPPING: 1,
} as const;
