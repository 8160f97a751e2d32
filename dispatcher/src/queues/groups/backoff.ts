import type { RetryPolicy } from '../../options/tables/queues.js';

/**
 * Returns the delay in ms before a message is redelivered after its failed delivery attempt number `failures`. Jitter
 * never takes the delay below `initialDelay` or above `maxDelay`.
 */
export function backoffDelay(policy: RetryPolicy, failures: number, sequence: number): number {
  if (policy === 'immediate' || failures <= policy.immediateRetries) return 0;
  const { immediateRetries, initialDelay, factor, maxDelay, jitter } = policy;
  const base = initialDelay * factor ** (failures - immediateRetries - 1);
  const longest = Math.min(maxDelay, base * (1 + jitter));
  const shortest = Math.max(initialDelay, longest / (1 + jitter));
  // Multiples of irrational numbers are evenly spread modulo 1, so messages that fail together are not retried together.
  const spread = ((sequence % 2 ** 24) * Math.SQRT2 + failures * Math.LN2) % 1;
  return Math.round(shortest + (longest - shortest) * spread);
}
