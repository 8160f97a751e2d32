import { once } from 'node:events';
import { createServer } from 'node:http';
import { type WebSocket, WebSocketServer } from 'ws';
import type { Workload } from '../app/app.js';
import { follow, reader, record, subscribed, TICK_MS } from '../app/record.js';
import { PORTS } from '../app/settings.js';

/** The polls would exceed this budget. */
const BUDGET = { limit: 120, periodMs: 60_000 };
/** The defaults of a feed's `silence`, and of a poll's `timeout` after its interval (source-reference.md). */
const FRESH_MS = { feed: 30_000, poll: 12_000 };

const PARAMS = { properties: { name: { type: 'string' } }, required: ['name'] };

export const sourcesAt = (host: string) => ({
  api: { http: `http://${host}:${PORTS.upstream}`, budget: `${BUDGET.limit}/1m` },
  exchange: { websocket: `ws://${host}:${PORTS.upstream}` },
});

/** The exchange numbers its messages by the clock, so it goes on while nobody is connected. */
const tick = () => Math.floor(Date.now() / TICK_MS);

function serveFeed(socket: WebSocket): void {
  const topics = new Map<string, () => void>();
  let n = tick();
  const timer = setInterval(() => {
    for (; n < tick(); n++) {
      for (const series of topics.keys()) socket.send(JSON.stringify({ series, n, time: Date.now() }));
    }
  }, TICK_MS);
  socket.on('message', (data) => {
    const { add = [], remove = [] } = JSON.parse(String(data)) as Record<string, string[]>;
    for (const topic of [...add, ...remove]) topics.get(topic)?.();
    for (const topic of remove) topics.delete(topic);
    for (const topic of add) topics.set(topic, subscribed('sources/feed', topic));
  });
  socket.on('error', () => {});
  socket.on('close', () => {
    clearInterval(timer);
    for (const unsubscribed of topics.values()) unsubscribed();
  });
}

/** A poll under a budget, and a WebSocket feed. */
export const sources: Workload = {
  area: 'sources',
  services: () => [
    { code: 1201, name: 'poll', params: PARAMS, keep: 'last', source: { name: 'api', path: '/{name}', every: '1s' } },
    {
      code: 1202,
      name: 'feed',
      params: PARAMS,
      keep: 'none',
      source: {
        name: 'exchange',
        topic: '{name}',
        subscribe: { add: '{$topics}' },
        unsubscribe: { remove: '{$topics}' },
        messages: { topic: '/series' },
      },
    },
  ],

  async upstream({ settings }) {
    // The requests that have waited during a freeze were sent in an earlier period, so they are not counted.
    let ticks = [Date.now(), Date.now()];
    setInterval(() => {
      ticks = [ticks[1]!, Date.now()];
    }, TICK_MS);
    const server = createServer(({ socket }, response) => {
      // Only the nodes of a cluster share a budget.
      const id = `the budget of ${settings.isCluster ? 'the cluster' : socket.remoteAddress}`;
      const wasFrozen = Date.now() - ticks[0]! > 10 * TICK_MS;
      if (!wasFrozen) record({ type: 'spent', workload: 'sources/poll', id, amount: 1, ...BUDGET });
      response.setHeader('content-type', 'application/json');
      response.end(JSON.stringify({ series: '', n: tick(), time: Date.now() }));
    });
    new WebSocketServer({ server }).on('connection', serveFeed);
    await once(server.listen(PORTS.upstream), 'listening');
  },

  user({ client, name, signal }) {
    const params = { name };
    const rules = { freshMs: FRESH_MS.poll, skips: true };
    follow(client.subscribe(1201, { params }), reader('sources/poll', name, rules, signal));
    follow(client.subscribe(1202, { params }), reader('sources/feed', name, { freshMs: FRESH_MS.feed }, signal));
  },
};
