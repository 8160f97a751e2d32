import assert from 'node:assert/strict';
import { setTimeout as sleep } from 'node:timers/promises';
import type { ProvidedCall } from '@trunkline/publisher';
import type { App, Workload } from '../app/app.js';
import { call } from '../app/http.js';
import { newId, record, repeat } from '../app/record.js';
import { RESENT } from '../promises.js';

const CODES = { declared: 1411, undeclared: 1412 };
/** Longer than the interval between equal calls, so that each arrives during a run. */
const SHARED_MS = 700;
/** Longer than the interval between distinct calls, so that each event meets a run of both services. */
const DISTINCT_MS = 3500;
/** On a busy machine, a restart can outlast the default timeout of a call. */
const timeoutMs = 60_000;

async function lookUp({ params }: ProvidedCall): Promise<number> {
  const [{ id }, startedAt] = [params as { id?: string }, Date.now()];
  if (id !== undefined) record({ type: 'processed', workload: RESENT, id });
  return sleep(id === undefined ? SHARED_MS : DISTINCT_MS, startedAt);
}

/** All machines share one clock. */
function repeatEqualCalls(workload: string, request: () => Promise<unknown>): void {
  repeat(workload, async () => {
    const calledAt = Date.now();
    const startedAt = (await request()) as number;
    assert.ok(startedAt >= calledAt, `the answer's run began ${calledAt - startedAt} ms before the call`);
  });
}

/** The client knows one dispatcher, which its resends reach again. Its calls may fail while that one is down. */
async function repeatDistinctCalls(app: App, host: string): Promise<void> {
  const client = await app.client('tcp', undefined, [host]);
  setInterval(() => {
    for (const code of Object.values(CODES)) {
      const id = newId();
      record({ type: 'called', workload: RESENT, id });
      client.request(code, { params: { id }, timeoutMs }).catch(() => {});
    }
  }, 2000);
}

/** Equal calls, whose answers must not be older than they are, and distinct calls, whose resends must not run again. */
export const lookups: Workload = {
  area: 'kinds',
  services: () => [
    { code: CODES.declared, name: 'lookup', serves: 'calls', deadline: '15s' },
    { code: CODES.undeclared, name: 'undeclared-lookup' },
  ],

  provider(provider) {
    for (const code of Object.values(CODES)) provider.provideCall(code, lookUp);
  },

  async clients({ client }, app) {
    for (const [name, code] of Object.entries(CODES))
      repeatEqualCalls(`kinds/${name}-call`, async () =>
        (await client.request(code, { params: {}, timeoutMs })).json(),
      );
    repeatEqualCalls('kinds/http-call', async () => (await call(app, '/services/lookup/request?timeout=60s', {})).body);
    for (const host of app.settings.dispatchers) await repeatDistinctCalls(app, host);
  },
};
