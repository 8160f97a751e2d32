import { setTimeout as sleep } from 'node:timers/promises';
import type { Subscription } from '@trunkline/publisher';
import type { Workload } from '../app/app.js';
import { attempt, record, subscribed } from '../app/record.js';

const workload = 'streams/archive';
const [RINGS, RING_SIZE, REPORTS] = [40, 1000, 400];

/** Quiet rings and a cache. On SIGUSR2, they get a month's traffic, which is more than the memory limit holds. */
export const archive: Workload = {
  area: 'streams',
  services: () => [
    { code: 1006, name: 'archive', keep: { ring: RING_SIZE } },
    { code: 1007, name: 'report', cache: '1d', deadline: '15s' },
  ],

  provider(provider) {
    const rings = new Set<Subscription>();
    provider.provide(1006, (subscription) => {
      rings.add(subscription);
      subscription.signal.addEventListener('abort', () => rings.delete(subscription));
      return subscribed(workload, subscription.params);
    });
    provider.provide(1007, () => new Uint8Array(100_000));
    process.on('SIGUSR2', async () => {
      const reading = new Uint8Array(5000);
      for (let count = 0; count < RING_SIZE; count++) {
        for (const ring of rings) while (!ring.respond(reading) && !ring.over) await ring.drained().catch(() => {});
        await sleep(30);
      }
      record({ type: 'filled', workload, id: 'rings' });
    });
  },

  clients({ client }) {
    for (let ring = 0; ring < RINGS; ring++) {
      const alarms = client.subscribe(1006, { params: { ring }, filter: 'tag == "alarm"' }, () => {});
      alarms.on('end', ({ message }) => attempt(workload, `ring ${ring}`, () => Promise.reject(message)));
    }
    process.on('SIGUSR2', async () => {
      for (let report = 0; report < REPORTS; report++) {
        await attempt(workload, `report ${report}`, () => client.request(1007, { params: { report } }));
      }
      record({ type: 'filled', workload, id: 'cache' });
    });
  },
};
