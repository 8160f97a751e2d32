import { setTimeout as sleep } from 'node:timers/promises';
import type { Subscription as Request } from '@trunkline/publisher';
import type { Message } from '@trunkline/subscriber';
import type { User, Workload } from '../app/app.js';
import { readEvents, WATCHDOG_MS } from '../app/http.js';
import { follow, reader, stamps, subscribed, TICK_MS, untilTick, watch } from '../app/record.js';
import { DETECTION_MS } from '../app/settings.js';
import type { ReaderRules, Stamp } from '../ledger.js';
import { TOGGLE_HANDLER } from './calls.js';
import { TOGGLE_FEED } from './quotes.js';

const CODES = { value: 1401, events: 1402, 'declared-events': 1403, table: 1404 };
/** The time that a run needs before it sends anything. */
const CONNECT_MS = 3000;
/** A reader of a value or of rows that is this late skips to the newest (guarantees.md). */
const LATE_MS = 5000;
/** A slow reader needs this long for the messages of one tick. */
const WORK_MS = 3 * TICK_MS;
const PAUSE = { ms: 7000, everyMessages: 60 };
const ROWS = ['a', 'b', 'c'];

const VALUE = { freshMs: DETECTION_MS, isValue: true, confirmedMs: CONNECT_MS - 1000 };
const EVENTS = { freshMs: DETECTION_MS, spansRuns: true, tickMs: TICK_MS };
const TABLE = { freshMs: DETECTION_MS, skips: true };

const newest = () => Math.floor(Date.now() / TICK_MS);

/** A table is as old as its oldest row, which also reveals a missed deletion or a missing row. */
const ageOf = (rows: Pick<Map<string, Stamp>, 'get' | 'values'>): Stamp => {
  const times = [rows.get(ROWS[0]!), ...rows.values()].map((row) => row?.time ?? 0);
  return { series: '', n: 0, time: Math.min(...times) };
};

/** Reads in a loop that takes `work` milliseconds for each message. */
async function readSlowly(user: User, kind: 'value' | 'events', rules: ReaderRules, work: (count: number) => number) {
  const view = reader(`kinds/slow-${kind}`, user.name, rules, user.signal);
  const subscription = user.client.subscribe(CODES[kind]);
  watch(subscription, view);
  let count = 0;
  for await (const message of subscription) {
    view.received(message.json() as Stamp);
    const ms = work(++count);
    if (kind === 'events' && ms > 0) view.busy(ms);
    await sleep(ms);
  }
}

/** Applies each message in a slow handler, and keeps its rows through every gap. */
function readRowsSlowly({ client, name, signal }: User): void {
  const view = reader('kinds/slow-table', name, { ...TABLE, lateMs: LATE_MS + 2 * WORK_MS }, signal);
  const rows = new Map<string, Stamp>();
  const apply = (message: Message) => {
    if (message.removed) rows.delete(message.key);
    else rows.set(message.key, message.json() as Stamp);
    if (rows.has(ROWS[0]!)) view.received(ageOf(rows));
    return sleep(WORK_MS / ROWS.length);
  };
  watch(client.subscribe(CODES.table, {}, apply), view);
}

/**
 * A value, events and a table with no option but their kind, also at an edge. Their handlers need time to connect,
 * report an outage of the feed, and never call `gap()`.
 */
export const kinds: Workload = {
  area: 'kinds',
  services: () => [
    { code: CODES.value, name: 'door', keep: 'last' },
    { code: CODES.events, name: 'scans' },
    { code: CODES['declared-events'], name: 'declared-scans', serves: 'events' },
    { code: CODES.table, name: 'stock', keep: 'lastPerKey' },
  ],

  provider(provider) {
    let [isDown, isBroken] = [false, false];
    process.on(TOGGLE_FEED, () => {
      isDown = !isDown;
    });
    process.on(TOGGLE_HANDLER, () => {
      isBroken = !isBroken;
    });
    provider.provide(CODES.value, async function* (request) {
      await sleep(CONNECT_MS, undefined, { signal: request.signal });
      for await (const stamp of stamps('kinds/value', request)) {
        if (isDown) request.stale('the feed is down');
        else yield stamp;
      }
    });
    // The clock numbers the events, so they go on while no handler runs.
    async function* events(workload: string, request: Request, mayThrow: boolean) {
      const { params, signal } = request;
      signal.addEventListener('abort', subscribed(workload, params));
      for (let n = newest() + CONNECT_MS / TICK_MS; ; n++) {
        while (newest() < n) await sleep(untilTick(), undefined, { signal });
        if (mayThrow && isBroken) throw new Error('the handler is broken');
        if (isDown) request.stale('the feed is down');
        else yield { series: 'events', n, time: n * TICK_MS } satisfies Stamp;
      }
    }
    provider.provide(CODES.events, (request) => events('kinds/events', request, false));
    provider.provide(CODES['declared-events'], (request) => events('kinds/declared-events', request, true));
    provider.provideTable(CODES.table, async (table) => {
      await sleep(CONNECT_MS, undefined, { signal: table.signal });
      for await (const stamp of stamps('kinds/table', table)) {
        // The last row comes and goes.
        if (isDown) table.stale('the feed is down');
        else await table.replace(ROWS.slice(0, 2 + (stamp.n % 2)).map((key) => [key, stamp] as const));
      }
    });
  },

  user({ client, name, signal }) {
    follow(client.subscribe(CODES.value), reader('kinds/value', name, VALUE, signal));
    for (const kind of ['events', 'declared-events'] as const)
      follow(client.subscribe(CODES[kind]), reader(`kinds/${kind}`, name, EVENTS, signal));
    const { received, status } = reader('kinds/table', name, TABLE, signal);
    const rows = client.table<Stamp>(CODES.table);
    rows.on('status', status);
    rows.on('change', () => received(ageOf(rows)));
  },

  clients(user, app) {
    const { name, signal } = user;
    const page = (kind: string, rules: ReaderRules) =>
      reader(`kinds/${kind}-page`, name, { ...rules, freshMs: WATCHDOG_MS }, signal);
    void readEvents(app, '/services/door/stream?', page('value', VALUE), signal);
    void readEvents(app, '/services/scans/stream?', page('events', EVENTS), signal);
    const slowValue = { freshMs: DETECTION_MS, isValue: true, lateMs: LATE_MS + WORK_MS };
    void readSlowly(user, 'value', slowValue, () => WORK_MS);
    const pauses = (count: number) => (count % PAUSE.everyMessages === 0 ? PAUSE.ms : 0);
    void readSlowly(user, 'events', EVENTS, pauses);
    readRowsSlowly(user);
  },
};
