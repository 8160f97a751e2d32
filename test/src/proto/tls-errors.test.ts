import assert from 'node:assert/strict';
import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { test } from 'node:test';
import { connect } from 'node:tls';
import { withTlsReasons } from '@trunkline/proto/internal/connect';

test('the error of a TLS handshake with a plain port is reduced to its reason', async (t) => {
  const server = createServer().listen(0, '127.0.0.1');
  t.after(() => server.close());
  await once(server, 'listening');
  const [error] = await once(connect((server.address() as AddressInfo).port, '127.0.0.1'), 'error');
  assert.match(error.message, /\.c:\d+/);
  assert.match(withTlsReasons(error.message), /^(wrong version number|packet length too long)[\w ;]*$/);
});

test('the text around an error of OpenSSL and its detail remain', () => {
  const entry =
    'C0F7:error:0A000418:SSL routines:ssl3_read_bytes:tlsv1 alert unknown ca:../ssl/record/rec.c:916:SSL alert number 48\n';
  assert.equal(withTlsReasons(`write EPROTO ${entry}`), 'write EPROTO tlsv1 alert unknown ca (SSL alert number 48)');
  assert.equal(withTlsReasons('self-signed certificate'), 'self-signed certificate');
});
