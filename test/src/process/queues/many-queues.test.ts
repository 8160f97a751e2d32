import { test } from 'node:test';
import { requires } from '../../support/requirements.js';
import { assertLinear, measure } from './many-queues.js';

test(
  'declaring, restarting and first messages cost the same per queue up to 5,000 queues',
  requires('linux'),
  async (t) => {
    assertLinear(await measure(t, 500), await measure(t, 5000));
  },
);
