import assert from 'node:assert/strict';
import { once } from 'node:events';
import { readFileSync, writeFileSync } from 'node:fs';
import { type AddressInfo, connect } from 'node:net';
import { join } from 'node:path';
import { test } from 'node:test';
import { connect as connectTls, createServer } from 'node:tls';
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

/** Like `outcome`, but upgrades a socket with the default check of Node.js, as the NATS client does on its own. */
async function defaultOutcome(certificate: string, ip: string): Promise<string> {
  const [cert, key] = ['pem', 'key'].map((extension) => readFileSync(`${fileOf(certificate)}.${extension}`));
  const server = createServer({ cert, key }, (peer) => peer.on('error', () => {})).listen(0, ip);
  await once(server, 'listening');
  const socket = connect((server.address() as AddressInfo).port, ip);
  try {
    await once(socket, 'connect');
    await once(connectTls({ socket, ca: cert }), 'secureConnect');
    return 'connected';
  } catch (error) {
    return (error as Error).message;
  } finally {
    socket.destroy();
    server.close();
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

// Node.js 20 and 22 accept it, so releases up to 1.0.0 did. Node.js 26 does not.
test(
  'a certificate for localhost works at an IP address if Node.js accepts it',
  requires('nats-server', 'linux'),
  async () => {
    assert.equal(await outcome('one', '127.0.0.2'), await defaultOutcome('one', '127.0.0.2'));
  },
);

test('the CA file may have a byte order mark and CRLF', requires('nats-server', 'linux'), async (t) => {
  const file = join(temporaryFolder(t), 'ca.pem');
  writeFileSync(file, `\ufeff${readFileSync(fileOf('address.pem'), 'utf8').replaceAll('\n', '\r\n')}`);
  assert.equal(await outcome('address', '127.0.0.1', file), 'connected');
});
