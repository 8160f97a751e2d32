import assert from 'node:assert/strict';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { silentLog } from '@trunkline/proto/internal';
import { NatsConnection } from '../../../dispatcher/dist/cluster/nats/connection.js';
import { temporaryFolder } from '../support/cli-daemon.js';
import { repository } from '../support/command.js';
import { NATS_RELEASES, NatsServer } from '../support/nats-server.js';
import { requires } from '../support/requirements.js';
import { until } from '../support/wait.js';

const fileOf = (certificate: string) => join(repository, 'test/fixtures/tls', certificate);

/** Connects to a server with a certificate from the fixtures. Returns `connected`, or the reason for the failure. */
async function outcome(certificate: string, ip: string, caFile = `${fileOf(certificate)}.pem`): Promise<string> {
  const file = fileOf(certificate);
  const settings = `tls { cert_file: "${file}.pem", key_file: "${file}.key", timeout: 30 }`;
  await using server = await NatsServer.start(settings, undefined, { ...NATS_RELEASES[0].host, ip });
  let failure = '';
  const warn = (fields: object) => {
    failure = (fields as { reason: string }).reason;
  };
  const options = { servers: [`tls://${ip}:${server.port}`], tls: { caFile }, lease: 100_000 };
  const connection = new NatsConnection(options, 'test', 'a', { ...silentLog, warn });
  try {
    await until(() => connection.client !== undefined || failure !== '', 'the handshake ends');
    return failure || 'connected';
  } finally {
    await connection.close();
  }
}

test(
  'the certificate of a NATS server is checked against its IP address',
  requires('nats-server', 'linux'),
  async () => {
    assert.equal(await outcome('address', '127.0.0.1'), 'connected');
    assert.match(await outcome('address', '127.0.0.2'), /127\.0\.0\.2 is not in the cert's list/);
  },
);

test('a certificate for localhost is refused at an IP address', requires('nats-server', 'linux'), async () => {
  assert.match(await outcome('one', '127.0.0.2'), /127\.0\.0\.2 is not in the cert's list/);
});

test('the CA file may have a byte order mark and CRLF', requires('nats-server', 'linux'), async (t) => {
  const file = join(temporaryFolder(t), 'ca.pem');
  writeFileSync(file, `\ufeff${readFileSync(fileOf('address.pem'), 'utf8').replaceAll('\n', '\r\n')}`);
  assert.equal(await outcome('address', '127.0.0.1', file), 'connected');
});
