let publishers = 0;

/**
 * Returns a publisher number that is unique within the process. A queue identifies a publisher by this number and the
 * instance ID of its process. Both come from this package, so two copies of the SDK cannot produce the same pair.
 * @internal
 */
export function nextPublisher(): number {
  publishers++;
  return publishers;
}
