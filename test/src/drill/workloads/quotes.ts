import type { Workload } from '../app/app.js';
import { follow, reader, stamps } from '../app/record.js';

const QUOTES = 'streams/quotes';
/** Freezes a provider's feed without an error, or lets it continue. */
export const TOGGLE_FEED = 'SIGALRM';
/** Longer than the slack of promise 3, which would otherwise hide each `live` period of a frozen feed. */
export const STALE_AFTER_MS = 6000;
export const FAILOVER_AFTER_MS = 1000;
/** "Each standby of a silent source is trusted once, for that time" (guarantees.md), and there is one standby. */
export const QUOTE_RULES = { freshMs: 2 * STALE_AFTER_MS + FAILOVER_AFTER_MS, skips: true };

/** A value from two providers of one feed. Each run begins with the feed's last value, however old that is. */
export const quotes: Workload = {
  area: 'streams',
  services: () => [
    {
      code: 1061,
      name: 'quotes',
      keep: 'last',
      staleAfter: `${STALE_AFTER_MS}ms`,
      failoverAfter: `${FAILOVER_AFTER_MS}ms`,
    },
  ],

  provider(provider) {
    let frozenAt: number | undefined;
    process.on(TOGGLE_FEED, () => {
      frozenAt = frozenAt === undefined ? Date.now() : undefined;
    });
    provider.provide(1061, async function* (subscription) {
      for await (const stamp of stamps(QUOTES, subscription)) {
        if (frozenAt === undefined) yield stamp;
        else if (stamp.n === 1) yield { ...stamp, time: frozenAt };
      }
    });
  },

  // Visitors share the residents' stream, because a new stream cannot know that its first value is old.
  user({ client, name, signal }) {
    follow(client.subscribe(1061), reader(QUOTES, name, QUOTE_RULES, signal));
  },
};
