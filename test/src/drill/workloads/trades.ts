import { setTimeout as sleep } from 'node:timers/promises';
import type { App, User, Workload } from '../app/app.js';
import { readEvents, WATCHDOG_MS } from '../app/http.js';
import { follow, reader, served, subscribed, TICK_MS, untilTick } from '../app/record.js';
import { DETECTION_MS } from '../app/settings.js';
import { RANGE_EDGE } from '../deployments.js';
import type { ReaderRules, Stamp } from '../ledger.js';
import { TOGGLE_DATABASE } from './standby.js';

const TRADES = 'streams/trades';
const RING = 20;
/** A late reader joins twice while an event is in the ring. */
const LATE_EVERY_MS = (RING * TICK_MS) / 2;

/** The clock numbers the trades, so they go on while no handler runs. */
const newest = () => Math.floor(Date.now() / TICK_MS);

/** The two edges can use different central dispatchers, so each has its own stream. */
interface Place {
  readonly prefix: string;
  readonly options: { readonly params?: object };
  readonly rules: ReaderRules;
}

const USUAL: Place = { prefix: 'streams/', options: {}, rules: { spansRuns: true } };
const AT_RANGE_EDGE: Place = {
  prefix: `streams/${RANGE_EDGE}-`,
  options: { params: { at: 'range' } },
  rules: { spansRuns: true, tickMs: TICK_MS },
};

function read(workload: string, { client, name, signal }: User, { prefix, options, rules } = USUAL): void {
  const subscription = client.subscribe(1060, options);
  follow(subscription, reader(prefix + workload, name, { freshMs: DETECTION_MS, ...rules }, signal));
  signal.addEventListener('abort', () => subscription.close());
}

async function joinLate(user: User, place = USUAL): Promise<never> {
  for (;;) {
    const stay = new AbortController();
    read('late-trades', { ...user, signal: stay.signal }, place);
    await sleep(LATE_EVERY_MS);
    await served(stay.signal, Infinity);
    stay.abort();
  }
}

async function readAtRangeEdge({ name, signal }: User, app: App, host: string): Promise<void> {
  const user = { client: await app.client('tcp', undefined, [host]), name, signal };
  const { prefix, rules } = AT_RANGE_EDGE;
  read('trades', user, AT_RANGE_EDGE);
  const page = reader(`${prefix}trades-page`, name, { freshMs: WATCHDOG_MS, ...rules }, signal);
  void readEvents(app, '/services/1060/stream?params.at=range', page, signal, { host });
  void joinLate(user, AT_RANGE_EDGE);
}

/** One series of events across all runs of two providers. */
export const trades: Workload = {
  area: 'streams',
  services: () => [{ code: 1060, name: 'trades', keep: { ring: RING }, serves: 'events', failoverAfter: '1s' }],

  provider(provider) {
    let isConnected = true;
    process.on(TOGGLE_DATABASE, () => {
      isConnected = !isConnected;
    });
    provider.provide(1060, async (subscription) => {
      const { params, signal } = subscription;
      signal.addEventListener('abort', subscribed(TRADES, params));
      let hasMissed = false;
      // A run misses a trade while it connects, so that even the fastest failover leaves a hole.
      for (let n = newest() + 2; !signal.aborted; n++) {
        while (newest() < n) await sleep(untilTick(), undefined, { signal });
        if (!isConnected) {
          subscription.stale('the database is unreachable');
          hasMissed = true;
          continue;
        }
        if (hasMissed) subscription.gap();
        hasMissed = false;
        subscription.respond({ series: 'trades', n, time: n * TICK_MS } satisfies Stamp);
      }
    });
  },

  user: (user) => read('trades', user),

  clients(user, app) {
    const page = reader('streams/trades-page', user.name, { freshMs: WATCHDOG_MS, spansRuns: true }, user.signal);
    void readEvents(app, '/services/trades/stream?', page, user.signal);
    void joinLate(user);
    const { rangeEdge } = app.settings;
    if (rangeEdge !== undefined) void readAtRangeEdge(user, app, rangeEdge);
  },
};
