import {
  integer,
  KnownOptions,
  type Lenient,
  MAX_DELAY,
  MAX_MESSAGE_ID,
  type Meta,
  TrunklineError,
} from '@trunkline/proto/internal';

/** Metadata and options for `provider.publish()` and `provider.publishMany()`. */
export interface PublishOptions extends Partial<Meta> {
  /** Marks a string or byte body as already encoded JSON, which is sent unchanged. Default: false. */
  readonly json?: boolean;
  /** Timeout for the confirmation, in milliseconds (1..2^31-1). Default: 300,000 (5 minutes). */
  readonly timeoutMs?: number;
  /** Aborting this signal rejects the publish with ABORTED. A message that was already sent may still be stored. */
  readonly signal?: AbortSignal;
}

const messageOptions = {
  tag: true,
  key: true,
  attrs: true,
  contentType: true,
  ttlMs: true,
  delayMs: true,
  id: true,
  json: true,
};

export const knownToPublish = new KnownOptions<PublishOptions>('publish', {
  ...messageOptions,
  timeoutMs: true,
  signal: true,
});

export const knownInMessage = new KnownOptions<Partial<Meta> & { body?: unknown; json?: boolean }>('publishMany', {
  ...messageOptions,
  body: true,
});

const DEFAULT_TIMEOUT = 300_000;

/** @throws TrunklineError OPTION_INVALID */
export function timeoutOf({ timeoutMs = DEFAULT_TIMEOUT }: Lenient<PublishOptions>): number {
  return integer('timeoutMs', timeoutMs, 1, MAX_DELAY);
}

/**
 * Returns whether a message has an ID. An invalid ID is an error, because ignoring it would disable deduplication.
 * @throws TrunklineError META_INVALID
 */
export function hasId({ id }: Lenient<Partial<Meta>>): boolean {
  if (id === undefined) return false;
  if (typeof id === 'string' && id !== '' && id.length <= MAX_MESSAGE_ID) return true;
  throw TrunklineError.ofCall('META_INVALID', `id must be a string of 1 to ${MAX_MESSAGE_ID} characters`);
}

/** @throws TrunklineError ABORTED */
export function checkSignal(signal: AbortSignal | undefined): void {
  if (signal?.aborted) throw TrunklineError.ofCall('ABORTED', undefined, { cause: signal.reason });
}
