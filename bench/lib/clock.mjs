/**
 * Returns the machine's monotonic clock, which all processes share, in nanoseconds. The value is exact for the first
 * 104 days of uptime.
 */
export function now() {
  return Number(process.hrtime.bigint());
}
