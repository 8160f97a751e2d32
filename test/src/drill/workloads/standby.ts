import type { Workload } from '../app/app.js';
import { reader, stamps } from '../app/record.js';
import { DETECTION_MS } from '../app/settings.js';
import type { Stamp } from '../ledger.js';

export const STANDBY = 'streams/standby';
/** Disconnects a provider from its database, or connects it again. */
export const TOGGLE_DATABASE = 'SIGHUP';

/**
 * A table from two providers that can each lose their database. Without backoff, its `failoverAfter` would exceed the
 * budget of subscriptions. The first reload adds that option.
 */
export const standby: Workload = {
  area: 'streams',
  services: (_, revision) => [
    { code: 1050, name: 'standby', keep: 'lastPerKey', ...(revision > 0 && { failoverAfter: '500ms' }) },
  ],

  provider(provider) {
    let isConnected = true;
    process.on(TOGGLE_DATABASE, () => {
      isConnected = !isConnected;
    });
    provider.provideTable(1050, async (rows) => {
      for await (const stamp of stamps(STANDBY, rows)) {
        if (isConnected) await rows.replace([['row', stamp]]);
        else rows.stale('the database is unreachable');
      }
    });
  },

  user({ client, name, signal }) {
    const { received, status } = reader(STANDBY, name, { freshMs: DETECTION_MS, skips: true }, signal);
    const rows = client.table<Stamp>(1050, { name });
    rows.on('status', status);
    rows.on('change', () => received({ series: '', n: 0, time: rows.get('row')?.time ?? 0 }));
  },
};
