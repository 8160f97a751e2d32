/** A retry policy for the tests that are about what follows a failed attempt, and not about its delay. */
export const QUICK_RETRY = { immediateRetries: 2, initialDelay: '100ms', maxDelay: '30s' } as const;
