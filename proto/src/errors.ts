/**
 * All error codes with their default messages. PROTOCOL.md §8 specifies how a peer handles each code.
 * @internal
 */
export const errorCodes = {
  // Codes that are sent to peers.
  UNKNOWN_SERVICE: 'no service is configured with this code',
  NOT_PROVIDED: 'the provider has no handler for this service code',
  REFUSED: 'the provider refused the request',
  SERVICE_REMOVED: 'the service was removed from the forwarding table',
  FILTER_INVALID: 'the filter expression is invalid',
  RETURN_HANDLER_NOT_ALLOWED: 'the service does not allow this return handler or its options',
  OVERFLOW_NOT_ALLOWED: 'the service does not allow this overflow policy',
  LIMIT_EXCEEDED: 'a configured limit was reached',
  REQUEST_INVALID: 'the request is malformed or its ID is already in use',
  UNAUTHENTICATED: 'authentication failed',
  FORBIDDEN: 'the session does not have permission for this operation',
  VERSION_UNSUPPORTED: 'the peer has an unsupported version',
  SLOW_CONSUMER: 'the subscriber fell behind and its overflow policy is disconnect',
  SHUTTING_DOWN: 'the peer is shutting down',
  KICKED: 'an operator ended the session',
  SESSION_LOST: 'the peer timed out, or batches were lost',
  HANDLER_FAILED: 'the handler threw or rejected',
  COMPLETED: 'the stream completed',
  EXITED: "the provider's command exited",
  OUTCOME_UNKNOWN: 'the command or request may or may not have run',
  NOT_HELD: 'the message is not held by this consumer',
  QUEUE_FULL: 'the queue is full',
  STORE_FULL: 'the disk that holds the store is full',
  STORE_FAILED: 'the store cannot be read or written',
  // Error codes that are raised only within a process and never sent to a peer.
  STORE_DAMAGED: 'part of the store is corrupted and cannot be read',
  STORE_LOCKED: 'the store is locked by another process',
  BATCH_INVALID: 'a batch could not be decoded',
  MESSAGE_TOO_LARGE: "the message exceeds the peer's size limit",
  META_INVALID: 'the tag, key or attributes cannot be encoded or decoded',
  BODY_INVALID: 'the body cannot be encoded or decoded',
  PARAMS_INVALID: 'the params cannot be encoded',
  OPTION_INVALID: 'an option has the wrong type or is out of range',
  ADDRESS_INVALID: 'the address is malformed or has an unknown scheme',
  ADDRESS_IN_USE: 'the address is already in use',
  CONFIG_INVALID: 'the configuration is invalid',
  HANDSHAKE_REFUSED: 'the secure handshake was refused',
  DISCONNECTED: 'there is no session with the peer',
  TIMEOUT: 'the operation timed out',
  ABORTED: 'the operation was aborted',
  CLOSED: 'the connection or resource is closed',
  NOT_SUBSCRIBED: 'the subscription has already ended',
  HANDLER_EXISTS: 'a handler for this service code is already registered',
  STATE_INVALID: 'the operation is not allowed in the current state',
} as const;

/** Machine-readable code of a `TrunklineError`. */
export type ErrorCode = keyof typeof errorCodes;

/**
 * The key of a property that marks the errors with which a call of an SDK fails. All copies of this module share it.
 * @internal
 */
export const FAILED_CALL = Symbol.for('trunkline.failedCall');

/** One reason why params or a body do not match their schema. */
export interface ValidationIssue {
  /** The field names and indexes that lead to the value. Empty for the whole value. */
  readonly path: readonly PropertyKey[];
  readonly message: string;
}

/**
 * The error type of all Trunkline packages. Branch on `code` and `retryable`, because `message` is meant for humans and
 * may change.
 */
export class TrunklineError extends Error {
  override readonly name = 'TrunklineError';
  /** Machine-readable error code, such as `QUEUE_FULL`. */
  readonly code: ErrorCode;
  /** Whether retrying the same call later may succeed. */
  readonly retryable: boolean;
  /** 1-based offset of the error in the filter expression, for FILTER_INVALID. */
  readonly position: number | undefined = undefined;
  /** Exit code of the provider's command, if the provider ran one. */
  readonly exit: number | undefined = undefined;
  /** The invalid fields, for a PARAMS_INVALID that names them. A command's caller receives those of its handler's error. */
  declare readonly issues?: readonly ValidationIssue[];

  constructor(
    code: ErrorCode,
    message: string = errorCodes[code],
    more: {
      retryable?: boolean | undefined;
      position?: number | undefined;
      exit?: number | undefined;
      issues?: readonly ValidationIssue[] | undefined;
      cause?: unknown;
    } = {},
  ) {
    super(message, more.cause === undefined ? undefined : { cause: more.cause });
    this.code = code;
    this.retryable = more.retryable ?? false;
    this.position = more.position;
    this.exit = more.exit;
    if (more.issues !== undefined) this.issues = more.issues;
  }

  /**
   * Returns an error for a call of an SDK. If it escapes a provider's handler, the handler's subscribers do not get it.
   * @internal
   */
  static ofCall(...given: ConstructorParameters<typeof TrunklineError>): TrunklineError {
    return Object.defineProperty(new TrunklineError(...given), FAILED_CALL, { value: true });
  }

  static {
    // A process can hold several copies of this class, such as those of a global command and of a handler module.
    const isInstance = Function.prototype[Symbol.hasInstance];
    Object.defineProperty(TrunklineError, Symbol.hasInstance, {
      value(this: unknown, value: unknown): boolean {
        if (this !== TrunklineError) return isInstance.call(this, value);
        try {
          // An error from outside Jest's sandbox is no instance of the sandbox's `Error`.
          const isError = value instanceof Error || Object.prototype.toString.call(value) === '[object Error]';
          return isError && (value as Error).name === 'TrunklineError' && 'retryable' in (value as Error);
        } catch {
          // Application code can throw anything, including a revoked proxy.
          return false;
        }
      },
    });
  }
}

/** Whether a value is an error with the code `OUTCOME_UNKNOWN`, which means that a command may or may not have run. */
export function isOutcomeUnknown(error: unknown): boolean {
  return error instanceof TrunklineError && error.code === 'OUTCOME_UNKNOWN';
}

/**
 * Validates an error code received from a peer. Returns `fallback` for a code that this version does not know.
 * @internal
 */
export function knownCode(code: string, fallback: ErrorCode): ErrorCode {
  return Object.hasOwn(errorCodes, code) ? (code as ErrorCode) : fallback;
}

/**
 * Returns the error for an answer that lacks responses (PROTOCOL.md §28.1).
 * @param reason The reason of the gap.
 * @internal
 */
export function incompleteAnswer(reason: string): TrunklineError {
  const [code, cause]: [ErrorCode, string] =
    reason === 'overflow'
      ? ['SLOW_CONSUMER', 'responses were dropped because the subscriber fell behind, or exceed its maxMessage']
      : ['SESSION_LOST', 'responses were lost, or the provider started over'];
  return TrunklineError.ofCall(code, `the answer is incomplete: ${cause}`, { retryable: true });
}

/**
 * The error for a call whose last response a filter has withheld (PROTOCOL.md §28.1).
 * @internal
 */
export function hiddenResult(): TrunklineError {
  return TrunklineError.ofCall('FORBIDDEN', "the role's filter hides the final response");
}
