import assert from 'node:assert/strict';
import { setTimeout as sleep } from 'node:timers/promises';
import { FORMS, serveCalls } from '../../publisher/rolling-handler.js';
import type { Workload } from '../app/app.js';
import { record, repeat } from '../app/record.js';

const workload = 'streams/charge';

/** Declared calls of up to 3 seconds in every form, which a provider's restart must not repeat. */
export const charges: Workload = {
  area: 'streams',
  services: () => [{ code: 1080, name: 'charges', serves: 'calls', deadline: '2m' }],

  provider(provider) {
    provider.provide(
      1080,
      serveCalls('paid', sleep, (id) => record({ type: 'processed', workload, id })),
    );
  },

  clients({ client }) {
    let calls = 0;
    repeat(workload, async (id) => {
      const params = { id, ms: (++calls * 370) % 3001, form: FORMS[calls % FORMS.length] };
      assert.equal((await client.request(1080, { params, timeoutMs: 60_000 })).text(), 'paid');
    });
  },
};
