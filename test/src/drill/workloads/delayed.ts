import { join } from 'node:path';
import type { Workload } from '../app/app.js';
import { follow, reader, stamps } from '../app/record.js';
import { DETECTION_MS } from '../app/settings.js';

/** Longer than a tick, so that every event finds a held message. */
const delayMs = 600;

export const returnHandlers = { delay: { path: join(import.meta.dirname, 'delay-handler.js'), options: { delayMs } } };

/** A custom return handler that holds every message, for a stream with a ring and for one that retains nothing. */
export const delayed: Workload = {
  area: 'streams',
  services: () => [
    { code: 1020, name: 'delayed-ring', returnHandlers: ['broadcast', 'delay'], keep: { ring: 20 } },
    { code: 1021, name: 'delayed', returnHandlers: ['broadcast', 'delay'] },
  ],

  provider(provider) {
    for (const code of [1020, 1021]) provider.provide(code, (request) => stamps(`streams/handler-${code}`, request));
  },

  clients({ client, name, signal }) {
    for (const code of [1020, 1021]) {
      const subscription = client.subscribe(code, { params: { name }, return: 'delay' });
      follow(subscription, reader(`streams/handler-${code}`, name, { freshMs: DETECTION_MS + delayMs }, signal));
    }
  },
};
