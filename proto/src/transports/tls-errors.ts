/** Matches an entry of OpenSSL's error queue: thread, code, library, function, reason, source file, line and detail. */
const OPENSSL_ERROR = /[\dA-F]+:error:[\dA-F]{8}:[^:\n]*:[^:\n]*:([^:\n]*):(?:[A-Z]:)?[^:\n]*:\d+:([^\n]*)\n?/g;

/**
 * Reduces the errors of OpenSSL in a message to their reasons, such as `wrong version number`.
 * @internal
 */
export function withTlsReasons(message: string): string {
  const shorten = (_: string, reason: string, detail: string) => `${reason}${detail && ` (${detail})`}; `;
  return message.replace(OPENSSL_ERROR, shorten).replace(/; $/, '');
}
