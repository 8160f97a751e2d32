// The rules for the product versions of peers (PROTOCOL.md §5.9).

import { TrunklineError } from '../errors.js';
import { PRODUCT_VERSION } from '../generated/version.js';
import type { SessionContext } from './session-types.js';

export { PRODUCT_VERSION };

/**
 * Maximum length of a peer's version, in characters. Longer versions are truncated.
 * @limit Product version that a peer reports | {count} characters | Truncated
 */
const MAX_VERSION = 64;

export const ownVersion = ({ version = PRODUCT_VERSION }: Pick<SessionContext, 'version'>): string => version;

/** Returns the version in a HELLO or WELCOME. */
export const reportedVersion = ({ version }: { readonly version?: string }): string =>
  version ? version.slice(0, MAX_VERSION) : '1.x';

/** Returns 0 for a version that does not begin with a number. */
export const majorOf = (version: string): number => Number.parseInt(version, 10) || 0;

/**
 * Returns the error with which an SDK or an edge refuses a dispatcher of an older major version.
 * @param address The address or label of the dispatcher's link.
 */
export function refuseOlderDispatcher(address: string, version: string, own: string): TrunklineError | undefined {
  if (majorOf(version) >= majorOf(own)) return undefined;
  return TrunklineError.ofCall(
    'VERSION_UNSUPPORTED',
    `the dispatcher at ${address} runs Trunkline ${version}, but this process runs ${own}: upgrade the dispatcher first`,
  );
}
