import type { Workload } from '../app/app.js';
import { reader, stamps } from '../app/record.js';
import { DETECTION_MS } from '../app/settings.js';
import type { Stamp } from '../ledger.js';

/** A table from two redundant providers. Two rows change, and a third is replaced by one with a new key. */
export const table: Workload = {
  area: 'streams',
  services: () => [{ code: 1001, name: 'table', keep: 'lastPerKey' }],

  provider(provider) {
    provider.provideTable(1001, async (rows) => {
      for await (const stamp of stamps('streams/table', rows)) {
        await rows.replace(['a', 'b', stamp.time].map((key) => [key, stamp] as const));
      }
    });
  },

  user({ client, name, signal }) {
    const { received, status } = reader('streams/table', name, { freshMs: DETECTION_MS, skips: true }, signal);
    const rows = client.table<Stamp>(1001, { name });
    rows.on('status', status);
    // A table is as old as its oldest row, which also reveals a missed deletion or a missing row.
    rows.on('change', () => {
      const times = [rows.get('a'), rows.get('b'), ...rows.values()].map((row) => row?.time ?? 0);
      received({ series: '', n: 0, time: Math.min(...times) });
    });
  },
};
