// Checks for the options of `connect` and `bind` that must never be ignored.

import { TrunklineError } from './errors.js';
import { withoutCredentials } from './secrets.js';

/** Whether a name is `curve`, one of its fields, or an encryption option of other client libraries. */
export const isEncryptionOption = (name: string): boolean =>
  /^(curve|tls|ssl|secure|ca|cert|key|pfx|rejectUnauthorized|(server|public|secret)Key|allowedKeys)$/.test(name);

/** @throws TrunklineError OPTION_INVALID if CURVE cannot protect one of the addresses. */
export function checkCurveAddresses(addresses: readonly string[]): void {
  const web = addresses.find((address) => /^wss?:/.test(address));
  if (web === undefined) return;
  const text = `curve applies only to tcp:// and ipc:// addresses, not to ${withoutCredentials(web)}: remove it, and use wss:// for encryption`;
  throw TrunklineError.ofCall('OPTION_INVALID', text);
}
