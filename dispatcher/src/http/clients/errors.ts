import { type ErrorCode, errorCodes, knownCode, payload, TrunklineError } from '@trunkline/proto/internal';
import { isOversizedParams } from '../../protocol/admission.js';
import { statusOf } from '../responses.js';

/** The statuses of errors that only sessions produce. */
const statuses: Partial<Record<ErrorCode, number>> = {
  KICKED: 403,
  SERVICE_REMOVED: 404,
  REFUSED: 422,
  STORE_DAMAGED: 500,
  CONFIG_INVALID: 500,
  HANDLER_FAILED: 502,
  EXITED: 502,
  OUTCOME_UNKNOWN: 502,
  CLOSED: 503,
  NOT_PROVIDED: 503,
  QUEUE_FULL: 503,
  SESSION_LOST: 503,
  SLOW_CONSUMER: 503,
  TIMEOUT: 504,
};

export const CALL_OVER = new TrunklineError('CLOSED', 'the HTTP request has ended');

/** A subscription sends neither a body nor metadata, so only a provider's response can cause these errors in it. */
const INVALID_RESPONSES: readonly ErrorCode[] = ['BODY_INVALID', 'META_INVALID'];

export function clientStatus(error: TrunklineError): number {
  if (isOversizedParams(error)) return 413;
  if (error instanceof SessionError && INVALID_RESPONSES.includes(error.code)) return 502;
  const status = statuses[error.code] ?? statusOf(error);
  // Clients and proxies retry these, but a handler that passes on the error of a nested call has started.
  const invitesRetry = status === 429 || status > 502;
  return error instanceof CommandError && !error.retryable && invitesRetry ? 502 : status;
}

/** An error that the dispatcher has sent to the session of an HTTP request. */
export class SessionError extends TrunklineError {}

/** The same for a command. */
export class CommandError extends SessionError {}

/** Whether the request itself is wrong, as opposed to its credentials, its rate or the state of the dispatcher. */
export function isInvalidRequest(error: TrunklineError): boolean {
  return error.code !== 'ABORTED' && [400, 404, 413].includes(clientStatus(error));
}

export function errorFields({ code, message, retryable, position, exit }: Ending): object {
  return { code, message, retryable, position, exit };
}

/** Decodes a REFUSED message. */
/** Returns the error for a request that the dispatcher has paused. Its client resumes it as after a lost connection. */
export const pauseOf = (batch: Uint8Array, at: number): TrunklineError =>
  new SessionError('DISCONNECTED', payload.readPayload(payload.status, batch, at).reason, { retryable: true });

export function refusalOf(batch: Uint8Array, at: number): TrunklineError {
  const { code, message, retryable, position } = payload.readPayload(payload.refused, batch, at);
  const more = { retryable, position: position || undefined };
  return new SessionError(knownCode(code, 'REFUSED'), message || undefined, more);
}

/** How a stream has ended. Most end normally, so this is no error object, whose stack trace would be costly. */
export interface Ending extends Pick<TrunklineError, 'code' | 'message' | 'retryable' | 'exit'> {
  readonly position?: number | undefined;
  /** Whether a filter has withheld the stream's last response. */
  readonly hidden?: boolean | undefined;
}

/** Decodes an END message. The code of the result is COMPLETED if the stream ended normally. */
export function endingOf(batch: Uint8Array, at: number): Ending {
  const { code: given, message, retryable, exit, hidden } = payload.readPayload(payload.end, batch, at);
  const code = knownCode(given || 'COMPLETED', 'REFUSED');
  return { code, message: message || errorCodes[code], retryable, exit, hidden };
}
