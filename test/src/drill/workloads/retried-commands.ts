import assert from 'node:assert/strict';
import { randomInt } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import type { App, Workload } from '../app/app.js';
import { call, randomHost } from '../app/http.js';
import { newId, record, repeat } from '../app/record.js';

const CODE = 1091;
const WORKLOAD = 'kinds/retried-command';
const LONGEST_RUN_MS = 2000;
const RETRY_MS = 500;
/** Time for which a caller repeats its key. */
const PERSISTENCE_MS = 60_000;

interface Order {
  /** Is also the key. */
  readonly id: string;
  readonly ms: number;
}

/** Repeats an order at random nodes, until one has its answer or calls its outcome unknown. Returns the answer or the failure. */
async function place(app: App, order: Order): Promise<string | Error> {
  const { commandsTo } = app.settings;
  for (const end = Date.now() + PERSISTENCE_MS; ; await sleep(RETRY_MS)) {
    const options = { hosts: [randomHost(commandsTo)], key: () => order.id, patienceMs: 8000 };
    try {
      return JSON.stringify((await call(app, '/services/retried-orders/request?timeout=20s', order, options)).body);
    } catch (error) {
      const isTransient = /^Error: \S+ (Error|429|50[234])/.test(String(error));
      if (!isTransient) throw error;
      if (String(error).includes('OUTCOME_UNKNOWN') || Date.now() > end) return error as Error;
    }
  }
}

/** HTTP callers that repeat each key at random nodes: while its command runs, after failures, and after its end. */
export const retriedCommands: Workload = {
  area: 'kinds',
  services: () => [{ code: CODE, name: 'retried-orders', serves: 'commands', deadline: '15s' }],

  async provider(_shared, app) {
    const { isCluster, dispatchers, spare } = app.settings;
    if (!isCluster) return;
    const provider = await app.publisher(true, dispatchers.concat(spare ?? []));
    app.onStop.push(() => provider.stop());
    provider.provideCall(CODE, ({ params }) => {
      const { id, ms } = params as Order;
      record({ type: 'executed', workload: WORKLOAD, id });
      return sleep(ms, { id, run: newId() });
    });
  },

  clients(_user, app) {
    if (!app.settings.isCluster) return;
    repeat(WORKLOAD, async (id) => {
      const order = { id, ms: randomInt(LONGEST_RUN_MS) };
      const impatient = sleep(randomInt(LONGEST_RUN_MS)).then(() => place(app, order));
      const results = await Promise.all([place(app, order), impatient]);
      results.push(await place(app, order));
      const answers = new Set(results.filter((result) => typeof result === 'string'));
      if (answers.size === 0) throw results[0];
      assert.equal(answers.size, 1, `the key has the answers ${[...answers]}`);
      assert.equal(JSON.parse([...answers][0]!).id, id);
    });
  },
};
