import { once } from 'node:events';
import { createServer } from 'node:http';
import { setTimeout as sleep } from 'node:timers/promises';
import type { Workload } from '../app/app.js';
import { record, repeat } from '../app/record.js';
import { PORTS } from '../app/settings.js';

const WORKLOAD = 'sources/daily';
const PORT = PORTS.upstream + 1;
const NAMES = [...'abcde'];

export const dailySourceAt = (host: string) => ({
  http: `http://${host}:${PORT}`,
  budget: '100/1d',
  burst: 50,
  saveResults: true,
});

/** Five daily polls with saved results, each of which is sent once, whatever happens afterwards. */
export const daily: Workload = {
  area: 'sources',
  services: () => [
    {
      code: 1203,
      name: 'daily',
      params: { properties: { name: { enum: NAMES } }, required: ['name'] },
      keep: 'last',
      source: { name: 'daily', path: '/{name}', every: '24h' },
    },
  ],

  async upstream({ settings }) {
    const server = createServer(({ socket, url }, response) => {
      // Only the nodes of a cluster share their results.
      const id = `the polls of ${url} by ${settings.isCluster ? 'the cluster' : socket.remoteAddress}`;
      record({ type: 'spent', workload: WORKLOAD, id, amount: 1, limit: 1, periodMs: 86_400_000 });
      response.end('1');
    });
    await once(server.listen(PORT), 'listening');
  },

  clients({ client }) {
    const streams = NAMES.map((name) => {
      const subscription = client.subscribe(1203, { params: { name } });
      const stream = { subscription, hasValue: false };
      subscription.on('message', () => {
        stream.hasValue = true;
      });
      return stream;
    });
    // The values never change, so an operation that waits for them stands in for a reader's progress.
    repeat(
      WORKLOAD,
      async () => {
        while (!streams.every(({ subscription, hasValue }) => hasValue && subscription.state === 'live'))
          await sleep(500);
      },
      2000,
    );
  },
};
