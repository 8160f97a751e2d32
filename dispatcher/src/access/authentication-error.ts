import { TrunklineError } from '@trunkline/proto';

/** Maximum length of a value from a token that is quoted in the log, in characters. */
const MAX_QUOTED = 200;

/** A rejected login. The client receives `message`, and only the log and the problem list show `reason`. */
export class AuthenticationError extends TrunklineError {
  /** @param reason The exact cause of the rejection. Must not contain the token or password. */
  constructor(
    readonly reason: string,
    { message, retryable = false }: { readonly message?: string; readonly retryable?: boolean } = {},
  ) {
    super('UNAUTHENTICATED', message, { retryable });
  }
}

/** Formats an untrusted value for the reason of a rejection. */
export function quoted(value: unknown): string {
  const text = JSON.stringify(value) ?? 'missing';
  return text.length > MAX_QUOTED ? `${text.slice(0, MAX_QUOTED)}…` : text;
}

/** Whether the dispatcher could not check the credentials, which may well be valid. */
export const isUndecided = (error: unknown): boolean => error instanceof AuthenticationError && error.retryable;
