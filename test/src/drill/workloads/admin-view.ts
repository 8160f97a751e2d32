import type { Client } from '@trunkline/subscriber';
import type { Workload } from '../app/app.js';
import { type Reader, reader, watch } from '../app/record.js';
import { DETECTION_MS } from '../app/settings.js';

function watchView(client: Client, seen: Reader): void {
  const subscription = client.subscribe(0, { params: { show: 'status', every: '1s' }, overflow: 'latest' }, () =>
    seen.received({ series: '', n: 0, time: Date.now() }),
  );
  // Each update is the whole view, so the gap of a reconnect loses nothing.
  watch(subscription, { ...seen, gap: () => {} });
  subscription.on('error', () => {});
  // A stopping node of 1.5.0 ends its views.
  subscription.on('end', ({ code }) => code === 'SHUTTING_DOWN' && setTimeout(watchView, 1000, client, seen));
}

/** A live admin view, as `trunkline top` watches it over TCP and the console over WebSocket. */
export const adminView: Workload = {
  area: 'streams',
  services: () => [],

  async clients({ name, signal }, app) {
    for (const scheme of ['tcp', 'ws'] as const) {
      const client = await app.client(scheme, 'operator');
      watchView(client, reader(`streams/${scheme}-admin-view`, name, { freshMs: DETECTION_MS, skips: true }, signal));
    }
  },
};
