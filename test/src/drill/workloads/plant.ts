import type { Workload } from '../app/app.js';
import { follow, reader, stamps } from '../app/record.js';
import { BOUND_CODE, DETECTION_MS as freshMs, PORTS } from '../app/settings.js';

/** Providers without a standby: one that is bound to an address, and `plant.py`, which connects to one dispatcher. */
export const plant: Workload = {
  area: 'plant',
  services: (host) => [
    { code: BOUND_CODE, name: 'bound', providers: [`tcp://${host}:${PORTS.bound}`] },
    { code: 1102, name: 'python' },
  ],

  bound: (provider) => provider.provide(BOUND_CODE, (subscription) => stamps('plant/bound', subscription)),

  user({ client, name, signal }) {
    follow(client.subscribe(BOUND_CODE, { params: { name } }), reader('plant/bound', name, { freshMs }, signal));
    follow(client.subscribe(1102, { params: { name } }), reader('plant/python', name, { freshMs }, signal));
  },
};
