import assert from 'node:assert/strict';
import { test } from 'node:test';
import { connect } from '@trunkline/subscriber';
import { InProcessDaemon, quiet } from '../support/in-process-daemon.js';

test('a handler in place of the options is rejected with its correct position', async (t) => {
  const local = await InProcessDaemon.start(t, []);
  const client = await connect(local.address, quiet);
  t.after(() => client.close());
  const handler = (() => {}) as never;
  const expected = { code: 'OPTION_INVALID', message: /the handler is the third argument/ };
  assert.throws(() => client.subscribe(1, handler), expected);
  assert.throws(() => client.consume(1, handler), expected);
  assert.throws(() => client.table(1, {}, handler), { message: /options must be an object$/ });
});
