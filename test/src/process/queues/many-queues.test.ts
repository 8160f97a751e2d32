import { test } from 'node:test';
import { requires } from '../../support/requirements.js';
import { assertLinear, measure } from './many-queues.js';

test(
  'declaring, restarting and first messages cost the same per queue up to 3,000 queues',
  requires('linux'),
  async (t) => {
    assertLinear(await measure(t, 300), await measure(t, 3000));
  },
);
