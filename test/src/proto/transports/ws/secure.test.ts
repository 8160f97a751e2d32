import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { type TestContext, test } from 'node:test';
import { connect as connectTls } from 'node:tls';
import { fileURLToPath } from 'node:url';
import { silentLog } from '@trunkline/proto/internal';
import { connect } from '@trunkline/subscriber';
import { until } from '../../../support/wait.js';
import { Record, transport } from '../record.js';

const fileOf = (name: string) => fileURLToPath(new URL(`../../../../fixtures/tls/${name}`, import.meta.url));
const certificate = (name: string) => ({
  certificate: readFileSync(fileOf(`${name}.pem`), 'utf8'),
  key: readFileSync(fileOf(`${name}.key`), 'utf8'),
});

async function subjectAt(port: number): Promise<string> {
  const socket = connectTls({ host: '127.0.0.1', port, rejectUnauthorized: false });
  await once(socket, 'secureConnect');
  const { CN } = socket.getPeerCertificate().subject;
  socket.destroy();
  return String(CN);
}

/** Connects from a child process that trusts a certificate through NODE_EXTRA_CA_CERTS, and records its output. */
function dialsTrusting(t: TestContext, name: string, address: string) {
  const child = spawn(
    process.execPath,
    [
      '--input-type=module',
      '-e',
      `import { WsTransport } from '@trunkline/proto/internal/node';
       const transport = new WsTransport({ reconnectMs: 5 });
       process.stdin.once('data', () => transport.close());
       const link = transport.dial('${address}', {
         onUp() { link.send(new Uint8Array(4)); },
         onBatch() { console.log('echo'); },
         onDown(_link, reason) { console.log(reason, link.trouble); },
       });`,
    ],
    { stdio: ['pipe', 'pipe', 'inherit'], env: { ...process.env, NODE_EXTRA_CA_CERTS: fileOf(`${name}.pem`) } },
  );
  t.after(() => child.kill('SIGKILL'));
  const output: string[] = [];
  child.stdout.on('data', (text) => output.push(String(text)));
  return { child, said: output };
}

test('wss: applies a renewed certificate to new connections and keeps existing ones', async (t) => {
  const text = 'wss://localhost:0';
  const listening = transport(t, 'ws', { web: { [text]: { tls: certificate('one') } } });
  const server = new Record();
  server.handle = (link, batch) => link.send(batch);
  const { address } = await listening.listen(text, server);
  const port = Number(new URL(address).port);
  assert.equal(await subjectAt(port), 'localhost');
  const trusting = dialsTrusting(t, 'one', address);
  await until(() => trusting.said.length === 1, 'the client is connected');

  listening.setWeb({ [text]: { tls: certificate('two') } });
  assert.equal(await subjectAt(port), 'renewed');
  server.links[0]!.send(new Uint8Array(4));
  await until(() => trusting.said.length === 2, 'the existing connection still works');
  assert.deepEqual(trusting.said, ['echo\n', 'echo\n']);
  trusting.child.stdin.end('end');
  await once(trusting.child, 'exit');

  const outdated = dialsTrusting(t, 'one', address);
  await until(() => outdated.said.length === 1, 'the refusal is reported');
  assert.match(outdated.said[0]!, /^handshake refused self.signed certificate/);
});

test('wss: listen fails without a certificate', async (t) => {
  await assert.rejects(transport(t, 'ws').listen('wss://127.0.0.1:0', new Record()), {
    message: /requires a TLS certificate/,
  });
});

test('wss: a refused handshake names its cause', async (t) => {
  const text = 'wss://localhost:0';
  const listening = transport(t, 'ws', { web: { [text]: { tls: certificate('one') } } });
  const { address } = await listening.listen(text, new Record());
  await assert.rejects(connect(address, { log: silentLog }), {
    code: 'HANDSHAKE_REFUSED',
    message: /\(.*certificate.*\)$/,
  });
});
