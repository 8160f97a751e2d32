import {
  decodeIssues,
  type ErrorCode,
  encodeIssues,
  FAILED_CALL,
  messageOf,
  TrunklineError,
} from '@trunkline/proto/internal';

/**
 * Longest error message that subscribers receive. A message beyond the dispatcher's size limit would end the session.
 * @limit Error message of a handler | {count} characters | Truncated
 */
const MAX_MESSAGE = 8192;

/** Codes of failures. A handler that throws one has not refused its request on purpose. */
const FAILURES: readonly ErrorCode[] = [
  'BODY_INVALID',
  'META_INVALID',
  'MESSAGE_TOO_LARGE',
  'OPTION_INVALID',
  'STATE_INVALID',
  'DISCONNECTED',
  'TIMEOUT',
  'ABORTED',
  'CLOSED',
];

/** Codes with which a stream's handler prevents a retry. */
const REFUSALS: readonly ErrorCode[] = ['REFUSED', 'PARAMS_INVALID', 'FORBIDDEN'];

export const isFinalRefusal = ({ code, retryable }: TrunklineError): boolean => REFUSALS.includes(code) && !retryable;

/** Codes whose messages can quote a body, its keys, or the exception of a getter or `toJSON` method. */
const QUOTING: readonly ErrorCode[] = ['BODY_INVALID', 'META_INVALID'];

/** What becomes of a value that a handler has thrown. */
export interface HandlerFailure {
  /** The error that subscribers receive. */
  readonly sent: TrunklineError;
  /** The error for the provider's `error` event. */
  readonly reported: TrunklineError;
  /** Whether the error is a regular way to refuse a request. */
  readonly isRefusal: boolean;
}

/**
 * Never throws, whatever the handler has thrown.
 * @param isCall Whether each run of the handler ends with an answer.
 */
export function handlerFailure(thrown: unknown, service: number, isCall = false): HandlerFailure {
  const sent = sendable(thrown);
  if (sent !== undefined && !Reflect.has(thrown as object, FAILED_CALL)) {
    return { sent, reported: thrown as TrunklineError, isRefusal: !FAILURES.includes(sent.code) };
  }
  const text = `the handler of service ${service} failed: ${messageOf(thrown)}`;
  const reported = new TrunklineError('HANDLER_FAILED', text, { cause: thrown });
  // The handler's own call concerns other services and hosts. Its subscribers learn only whether a retry can help, and
  // that the outcome is unknown if the handler does not know it either. A stream is retried after HANDLER_FAILED.
  const endsStream = !isCall && sent !== undefined && isFinalRefusal(sent);
  const code = sent?.code === 'OUTCOME_UNKNOWN' ? sent.code : endsStream ? 'REFUSED' : 'HANDLER_FAILED';
  return { sent: new TrunklineError(code, undefined, { retryable: sent?.retryable }), reported, isRefusal: false };
}

/** Returns a copy of a TrunklineError that the protocol can carry, and that subscribers cannot take for a success. */
function sendable(thrown: unknown): TrunklineError | undefined {
  try {
    if (!(thrown instanceof TrunklineError)) return undefined;
    const { code, message, retryable, exit } = thrown;
    if (!/^\w{1,64}$/.test(code) || code === 'COMPLETED' || (exit !== undefined && (exit | 0) !== exit))
      return undefined;
    // A message may contain lone surrogates, which cannot be encoded as UTF-8.
    const text = QUOTING.includes(code) ? undefined : message.slice(0, MAX_MESSAGE).toWellFormed();
    const issues = decodeIssues(encodeIssues(thrown));
    return new TrunklineError(code.toWellFormed() as ErrorCode, text, { retryable: retryable === true, exit, issues });
  } catch {
    return undefined;
  }
}

/** Returns true if `thrown` is a subscription's end reason, or an abort error caused by it. Never throws. */
export function isReason(reason: TrunklineError | undefined, thrown: unknown): boolean {
  try {
    if (thrown === reason) return true;
    // Under Jest, the errors of Node.js belong to another realm.
    const isError =
      thrown instanceof Error || /^\[object (Error|DOMException)]$/.test(Object.prototype.toString.call(thrown));
    return isError && ((thrown as Error).cause === reason || (thrown as Error).name === 'AbortError');
  } catch {
    return false;
  }
}
