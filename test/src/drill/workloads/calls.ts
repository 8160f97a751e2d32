import assert from 'node:assert/strict';
import { setTimeout as sleep } from 'node:timers/promises';
import type { Workload } from '../app/app.js';
import { call } from '../app/http.js';
import { record, repeat, stamps } from '../app/record.js';
import { DETECTION_MS } from '../app/settings.js';
import type { Stamp } from '../ledger.js';

/** On a busy machine, a restart can outlast the default timeout of a call. */
const timeoutMs = 60_000;

/** Makes a provider's handler throw, or repairs it. */
export const TOGGLE_HANDLER = 'SIGWINCH';

/** Quick, slow and cached calls, and `GET …/value`. */
export const calls: Workload = {
  area: 'streams',
  services: () => [
    { code: 1003, name: 'echo' },
    { code: 1004, name: 'cached', cache: '2s', deadline: '15s' },
    { code: 1005, name: 'value', keep: 'last' },
  ],

  provider(provider) {
    let isBroken = false;
    process.on(TOGGLE_HANDLER, () => {
      isBroken = !isBroken;
    });
    provider.provide(1003, ({ params }) => {
      if (isBroken) throw new Error('the handler is broken');
      const { workload, id, ms } = params as { workload: string; id: string; ms: number };
      record({ type: 'processed', workload, id });
      return sleep(ms, { id });
    });
    provider.provide(1004, () => ({ time: Date.now() }));
    provider.provide(1005, (subscription) => stamps('streams/value', subscription));
  },

  clients({ client }, app) {
    const echo = (workload: string, ms: number) => async (id: string) => {
      assert.deepEqual((await client.request(1003, { params: { workload, id, ms }, timeoutMs })).json(), { id });
    };
    repeat('streams/call', echo('streams/call', 300));
    repeat('streams/slow-call', echo('streams/slow-call', 2500), 2000);
    /** An answer must have been current at some time during its call. */
    const sample = (workload: string, read: () => Promise<unknown>) => {
      const operation = async (id: string) => {
        const began = Date.now();
        const stamp = (await read()) as Stamp | undefined;
        const freshMs = DETECTION_MS + Date.now() - began;
        if (stamp !== undefined) record({ type: 'sampled', workload, id, time: stamp.time, freshMs });
      };
      repeat(workload, operation, 1000);
    };
    sample('streams/cached', async () => (await client.request(1004, { timeoutMs })).json());
    sample('streams/http-value', async () => {
      const { headers, body } = await call(app, `/services/value/value?params.n=${Math.floor(Date.now() / 20_000)}`);
      return headers['trunkline-status'] === 'stale' ? undefined : body;
    });
  },
};
