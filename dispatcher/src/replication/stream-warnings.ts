import type { StreamInfo } from '@nats-io/jetstream';

/** The oldest NATS version that does not elect a leader with an incomplete log after a server has lost its disk. */
const SAFE_VERSION = { major: 2, minor: 12 };
/** Time without contact after which a replica of the stream counts as missing, in nanoseconds. */
const MISSING_AFTER_NS = 10_000_000_000;

/** Describes the risk of an old NATS server, or returns undefined for a safe or unknown version. */
export function versionWarning(version: string | undefined): string | undefined {
  const [major = 0, minor = 0] = (version ?? '').split('.').map(Number);
  if (version === undefined || (major - SAFE_VERSION.major || minor - SAFE_VERSION.minor) >= 0) return undefined;
  const safe = `${SAFE_VERSION.major}.${SAFE_VERSION.minor}`;
  return `NATS ${version} can lose confirmed messages after a server or network failure: upgrade to ${safe} or later`;
}

/**
 * Describes the conditions that weaken the durability of the log.
 * @param version Version of the NATS server that this node is connected to.
 */
export function streamWarnings({ config, cluster }: StreamInfo, version: string | undefined): string[] {
  const outdated = versionWarning(version);
  const warnings = outdated === undefined ? [] : [outdated];
  // `current` is not a criterion, because a replica is briefly behind after every append.
  const missing = (cluster?.replicas ?? []).filter(({ offline, active }) => offline || active > MISSING_AFTER_NS);
  if (missing.length > 0)
    warnings.push(`the log lacks its replica on NATS server ${missing.map(({ name }) => name).join(', ')}`);
  // A server that was removed from JetStream is no longer listed. Neither is the leader.
  const present = 1 + (cluster?.replicas?.length ?? 0);
  if (present < config.num_replicas)
    warnings.push(`the log has ${present} of its ${config.num_replicas} replicas: add a NATS server with JetStream`);
  if (config.persist_mode === 'async')
    warnings.push('the stream of the log has "persist_mode: async", so NATS confirms entries before it flushes them');
  const { storage, discard, retention, max_age, max_msgs, max_msgs_per_subject } = config;
  const hasLimits = max_age > 0 || max_msgs > 0 || max_msgs_per_subject > 0;
  if (hasLimits || storage !== 'file' || discard !== 'new' || retention !== 'limits')
    warnings.push(
      'the stream of the log can delete entries automatically: use file storage, "discard: new" and no limit except "max_bytes"',
    );
  return warnings;
}
