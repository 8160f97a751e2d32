let publishers = 0;

/**
 * Returns a process-wide unique publisher number. A queue identifies a publisher by instance ID and number, so the
 * counter lives in the same package as the instance ID. A second copy of the SDK then cannot reuse a number.
 * @internal
 */
export function nextPublisher(): number {
  publishers++;
  return publishers;
}
