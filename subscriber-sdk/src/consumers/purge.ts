import { type Lenient, TrunklineError } from '@trunkline/proto';
import type { Client } from '../client.js';
import { flag } from '../options.js';

/** Options of `purgeMatching()`. */
export interface PurgeOptions {
  /** Counts the messages without deleting them. Default: false. */
  readonly dryRun?: boolean;
  /** Called with the totals so far, about twice a second and at the end. */
  readonly onProgress?: (progress: PurgeResult) => void;
}

/** The outcome of `purgeMatching()`. */
export interface PurgeResult {
  /** Number of messages deleted. In a dry run, the number that would be deleted. */
  readonly purged: number;
  /** Number of messages read, including those that the filter excludes. */
  readonly examined: number;
  /** Number of messages that were not deleted because they are unreadable, or were being moved to another queue. */
  readonly skipped: number;
  /** Number of messages that have not been examined yet. */
  readonly remaining: number;
}

/**
 * Deletes the messages of a queue that match a filter, such as `key == "acme"`, and resolves once that is stored.
 * Messages that are published after the start are spared.
 * @throws TrunklineError FILTER_INVALID, also for an empty filter, DISCONNECTED if a restart or takeover
 * interrupts the purge, or any error of `client.queues`.
 */
export function purgeMatching(
  client: Pick<Client, 'request'>,
  code: number,
  filter: string,
  options: Lenient<PurgeOptions> = {},
): Promise<PurgeResult> {
  return purgeInSteps(async (params) => (await client.request(0, { params })).json(), code, filter, options);
}

/**
 * Runs a purge as a series of short admin requests, each of which is safe to repeat after a reconnect.
 * @internal
 */
export async function purgeInSteps(
  request: (params: object) => Promise<unknown>,
  code: number,
  filter: string,
  options: Lenient<PurgeOptions>,
): Promise<PurgeResult> {
  const dryRun = readDryRun(options);
  let total: PurgeResult | undefined;
  const send = async (scan: string) => {
    try {
      return (await request({ do: 'purgeMatching', code, filter, dryRun, scan })) as PurgeResult & { scan?: string };
    } catch (error) {
      if (scan === '' || dryRun || !(error instanceof TrunklineError)) throw error;
      const message = `${error.message} (the purge has deleted at least ${total?.purged ?? 0} messages)`;
      throw TrunklineError.ofCall(error.code, message, { retryable: error.retryable, cause: error });
    }
  };
  // The first request only fixes the range of messages.
  let { scan } = await send('');
  do {
    const { scan: next, ...counts } = await send(scan!);
    [scan, total] = [next, counts];
    options.onProgress?.(total);
  } while (scan !== undefined);
  return total;
}

/** A misspelled `dryRun` would delete messages, so an unknown option is an error here instead of a warning. */
function readDryRun(options: Lenient<PurgeOptions>): boolean {
  if (typeof options !== 'object' || options === null)
    throw TrunklineError.ofCall('OPTION_INVALID', 'the options of purgeMatching must be an object');
  const { dryRun, onProgress, ...others } = options;
  const [unknown] = Object.keys(others);
  if (unknown !== undefined)
    throw TrunklineError.ofCall(
      'OPTION_INVALID',
      `unknown option ${unknown}: purgeMatching takes dryRun and onProgress`,
    );
  if (onProgress !== undefined && typeof onProgress !== 'function')
    throw TrunklineError.ofCall('OPTION_INVALID', 'onProgress must be a function');
  return flag('dryRun', dryRun);
}
