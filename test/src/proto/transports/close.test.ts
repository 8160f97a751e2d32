import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { createServer } from 'node:net';
import { join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { Worker } from 'node:worker_threads';
import { temporaryFolder } from '../../support/cli-daemon.js';
import { until } from '../../support/wait.js';
import {
  anyPort,
  classNames,
  connected,
  echo,
  type Kind,
  numbered,
  Record,
  testEnds,
  testKinds,
  transport,
} from './record.js';

/** Returns a local address on which no process listens. */
const unusedAddress = (kind: Kind): string => anyPort(kind).replace(/0$/, '1');

testKinds('close resolves in every state, even when called concurrently', async (t, kind) => {
  const server = new Record();
  const { address } = await transport(t, kind).listen(anyPort(kind), server);
  const silent = createServer(() => {});
  silent.listen(0, '127.0.0.1');
  await until(() => silent.listening, 'the unresponsive server is listening');
  t.after(() => silent.close());
  const silentAddress = anyPort(kind).replace(/0$/, String((silent.address() as { port: number }).port));
  const place = temporaryFolder(t);

  await transport(t, kind).close();
  for (const target of [
    address,
    silentAddress,
    unusedAddress(kind),
    unusedAddress(kind).replace('127.0.0.1', 'no-such-host.invalid'),
    ...(kind === 'ws' ? [] : [`ipc://${place}/x`]),
  ]) {
    const closing = transport(t, kind);
    const client = new Record();
    const link = closing.dial(target, client);
    link.send(numbered(1));
    await Promise.all([closing.close(), closing.close()]);
    await closing.close();
    link.send(numbered(2));
    link.close();
    assert.deepEqual(client.eventLog, [], target);
    assert.throws(() => closing.dial(target, client), { code: 'CLOSED' });
    await assert.rejects(closing.listen(anyPort(kind), server), { code: 'CLOSED' });
  }
});

testKinds('closing during listen rejects the call and releases the address', async (t, kind) => {
  const place = temporaryFolder(t);
  const port = anyPort(kind);
  const paths = kind === 'ws' ? [] : [`ipc://${join(place, 'main')}`];
  for (const address of [port, port.replace('127.0.0.1', 'localhost'), ...paths]) {
    const closing = transport(t, kind);
    const outcome = assert.rejects(closing.listen(address, new Record()), { code: 'CLOSED' });
    await closing.close();
    await outcome;
  }
  for (const path of paths) await transport(t, kind).listen(path, new Record());
});

testKinds('closing at any point during binding leaves no listener behind', async (t, kind) => {
  const address = await freeAddress(t, kind);
  for (let turns = 0; turns < 8; turns++) {
    const closing = transport(t, kind);
    const outcome = closing.listen(address, new Record()).catch((error) => assert.equal(error.code, 'CLOSED'));
    for (let turn = 0; turn < turns; turn++) await nextTurn();
    await closing.close();
    await outcome;
    const again = transport(t, kind);
    await again.listen(address, new Record());
    await again.close();
  }
});

testEnds('emits no events and drops batches after close', async (t, ...kinds) => {
  const { dialling, server, client, listener, link } = await connected(t, ...kinds, { handle: echo });
  client.handle = (from) => {
    from.close();
    from.close();
  };
  for (let i = 0; i < 100; i++) link.send(numbered(i));
  await until(() => client.batches.length > 0 && server.batches.length === 100, 'the batches have arrived');
  await dialling.close();
  assert.equal(client.batches.length, 1);
  assert.deepEqual(client.eventLog, ['up']);
  const [peer] = server.links;
  await listener.close();
  peer!.send(numbered(1));
  peer!.close();
  await listener.close();
  assert.deepEqual(
    server.eventLog.filter((eventLog) => eventLog !== 'down: unreachable'),
    [],
  );
});

testKinds('releases the address when its listener is closed', async (t, kind) => {
  const listening = transport(t, kind);
  let address = anyPort(kind);
  for (let round = 0; round < 10; round++) {
    const listener = await listening.listen(address, new Record());
    address = listener.address;
    await listener.close();
  }
});

const script = (kind: Kind, body: string) => `
  import { ${classNames[kind]} as Transport } from '@trunkline/proto/internal/node';
  const [address] = process.argv.slice(1);
  const [anyPort, nobody] = ['${anyPort(kind)}', '${unusedAddress(kind)}'];
  const events = { onBatch() {}, onUp() { up(); } };
  let up;
  const isUp = new Promise((resolve) => { up = resolve; });
  const transport = new Transport();
  ${body}`;

const endings: [string, string][] = [
  ['an unconnected link, closed immediately', `transport.dial(nobody, events); await transport.close();`],
  ['an unconnected link, closed later', `transport.dial(nobody, events); setTimeout(() => transport.close(), 50);`],
  ['a link that was up', 'transport.dial(address, events); await isUp; await transport.close();'],
  [
    'a link closed without closing the transport',
    'const link = transport.dial(address, events); await isUp; link.close();',
  ],
  ['a listener', `await transport.listen(anyPort, events); await transport.close();`],
  ['nothing', ''],
];

function run(t: TestContext, kind: Kind, body: string, ...words: string[]) {
  const child = spawn(
    process.execPath,
    ['--unhandled-rejections=strict', '--input-type=module', '-e', script(kind, body), ...words],
    { stdio: ['ignore', 'pipe', 'inherit'] },
  );
  t.after(() => child.kill('SIGKILL'));
  return child;
}

testKinds('a closed transport does not keep the process alive', async (t, kind) => {
  const { address } = await transport(t, kind).listen(anyPort(kind), new Record());
  for (const [what, body] of endings) {
    const child = run(t, kind, body, address);
    const [code, signal] = await once(child, 'exit');
    assert.deepEqual([code, signal], [0, null], what);
  }
});

testKinds('delivers sent batches even if the process exits right after close', async (t, kind) => {
  const server = new Record();
  const { address } = await transport(t, kind).listen(anyPort(kind), server);
  const child = run(
    t,
    kind,
    `const link = transport.dial(address, events); await isUp;
     for (let i = 0; i < 100; i++) link.send(new Uint8Array(10000));
     await transport.close(); process.exit(0);`,
    address,
  );
  await once(child, 'exit');
  await until(() => server.batches.length === 100, 'all batches have arrived');
});

test('routing IDs start at different values in different processes', async (t) => {
  const body = `
    const listener = await transport.listen('tcp://127.0.0.1:0', {
      onBatch(link) { console.log(link.label.split('#')[1]); transport.close(); },
    });
    const link = transport.dial(listener.address, events);
    await isUp;
    link.send(new Uint8Array(1));`;
  const ids = await Promise.all(
    [1, 2, 3].map(async () => String((await once(run(t, 'zmq', body).stdout, 'data'))[0]).trim()),
  );
  for (const id of ids) assert.match(id, /^00[0-9a-f]{8}$/);
  assert.ok(new Set(ids).size > 1, ids.join());
});

testKinds('the process survives terminating a worker that has a link and a listener', async (t, kind) => {
  const server = new Record();
  server.handle = echo;
  const listening = transport(t, kind);
  const { address } = await listening.listen(anyPort(kind), server);
  for (let round = 0; round < 3; round++) {
    const worker = new Worker(
      `const { parentPort, workerData } = require('node:worker_threads');
       import('@trunkline/proto/internal/node').then(async ({ ${classNames[kind]}: Transport }) => {
         const transport = new Transport();
         // ZeroMQ's addon aborts if the end comes in the midst of a call to it (docs/security.md), so it comes between two
         const rest = () => {
           parentPort.postMessage('echo');
           if (${kind === 'zmq'}) Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0);
         };
         await transport.listen('${anyPort(kind)}', { onBatch() {} });
         const link = transport.dial(workerData, {
           onUp() { link.send(new Uint8Array(1000)); },
           onBatch() { setImmediate(rest); },
         });
       });`,
      { eval: true, workerData: address },
    );
    await once(worker, 'message');
    await worker.terminate();
    if (kind === 'zmq')
      await until(() => server.suspects > round, 'the listener has reported an unidentified disconnect');
    const link = server.links[round]!;
    await until(() => {
      link.send(numbered(1));
      return server.eventLog.length > round;
    }, 'the peer is reported as down');
    const client = new Record();
    const own = listening.dial(address, client);
    await until(() => client.up, 'the process can still connect');
    own.close();
  }
});

testKinds('a link in a worker thread connects, disconnects, reconnects and closes', async (t, kind) => {
  const address = await freeAddress(t, kind);
  const worker = new Worker(
    `const { parentPort, workerData } = require('node:worker_threads');
     import('@trunkline/proto/internal/node').then(({ ${classNames[kind]}: Transport }) => {
       const transport = new Transport({ reconnectMs: 5, reconnectMaxMs: 20 });
       const say = (text) => parentPort.postMessage(text);
       const link = transport.dial(workerData, {
         onUp() { say('up'); link.send(Buffer.from('hello')); },
         onDown(_link, reason) { say('down: ' + reason); },
         onBatch(_link, batch) { say(Buffer.from(batch).toString()); },
       });
       parentPort.once('message', () => transport.close().then(() => say('closed')));
     });`,
    { eval: true, workerData: address },
  );
  t.after(() => worker.terminate());
  const output: string[] = [];
  worker.on('message', (text) => output.push(text));
  for (let round = 1; round <= 2; round++) {
    const server = new Record();
    server.handle = echo;
    const peer = transport(t, kind);
    await peer.listen(address, server);
    await until(() => output.filter((text) => text === 'hello').length === round, 'the batch is echoed');
    await peer.close();
    await until(() => output.filter((text) => text.startsWith('down')).length === round, 'the link is down');
  }
  worker.postMessage('close');
  await once(worker, 'exit');
  assert.deepEqual(output, [...Array(2).fill(['up', 'hello', 'down: connection lost']).flat(), 'closed']);
});

async function freeAddress(t: TestContext, kind: Kind): Promise<string> {
  const listener = await transport(t, kind).listen(anyPort(kind), new Record());
  await listener.close();
  return listener.address;
}

test('an abandoned outgoing WebSocket is replaced by a new connection', async (t) => {
  const { link, client, server } = await connected(t, 'ws', 'ws');
  link.send(numbered(1));
  await until(() => server.batches.length === 1, 'the first connection carries a batch');
  link.abandon!();
  await until(() => client.eventLog.length === 3, 'the link has reconnected');
  assert.deepEqual(client.eventLog, ['up', 'down: connection lost', 'up']);
  link.send(numbered(2));
  await until(() => server.links.length === 2, 'the second connection carries a batch');
});
