import assert from 'node:assert/strict';
import { subscribe, unsubscribe } from 'node:diagnostics_channel';
import { once } from 'node:events';
import { connect } from 'node:net';
import { type TestContext, test } from 'node:test';
import { connect as connectTls, createSecureContext } from 'node:tls';
import { nodeContext } from '@trunkline/proto/internal/connect';
import { connected, echo, numbered } from '../proto/transports/record.js';
import { CERTIFICATE } from '../support/event-reader.js';
import { InProcessDaemon } from '../support/in-process-daemon.js';
import { until } from '../support/wait.js';

const CLIENTS = 100;
const tls = { certificateFile: CERTIFICATE, keyFile: CERTIFICATE.replace('.pem', '.key') };
const placeOf = (address: string) => ({ host: '127.0.0.1', port: Number(new URL(address).port) });

async function start(t: TestContext) {
  const { dispatcher, logged } = await InProcessDaemon.start(t, [], {
    listen: ['tcp://127.0.0.1:0', { address: 'wss://127.0.0.1:0', ...tls }],
    http: { address: '127.0.0.1:0', tls },
    amqp: { address: '127.0.0.1:0', tls: { address: 'localhost:0', ...tls } },
  });
  return { logged, addresses: [...dispatcher.addresses, dispatcher.httpAddress!, ...dispatcher.amqpAddresses] };
}

/** Stops the clock of time slices, and returns a function that advances it. */
function stopClock(t: TestContext): (ms: number) => void {
  let now = performance.now();
  t.mock.method(performance, 'now', () => now);
  return (ms) => {
    now += ms;
  };
}

function onAccepted(t: TestContext, listener: () => void): void {
  subscribe('net.server.socket', listener);
  t.after(() => unsubscribe('net.server.socket', listener));
}

/** Each starts work that continues while `slice` returns true. */
const loads: Record<string, (t: TestContext, slice: () => boolean, http: string) => unknown> = {
  'deferred work': (t, slice) => {
    const cell = new Int32Array(new SharedArrayBuffer(4));
    // In an iteration of more than a millisecond, the timer for the next slice is always due.
    onAccepted(t, () => void Atomics.wait(cell, 0, 0, 2));
    nodeContext().turns.add({ resume: slice });
  },
  'the input of a session': async (t, slice) => {
    const { client, link } = await connected(t, 'zmtp', 'zmtp', { handle: (...input) => slice() && echo(...input) });
    client.handle = echo;
    link.send(numbered(0));
  },
  'requests on a keep-alive connection': async (t, slice, http) => {
    const socket = connectTls({ ...placeOf(http), rejectUnauthorized: false }).on('error', () => {});
    const request = () => slice() && socket.write('GET /readyz HTTP/1.1\r\n\r\n');
    t.after(() => socket.destroy());
    request();
    await once(socket.on('data', request), 'data');
  },
};

for (const [name, load] of Object.entries(loads)) {
  test(`every listener accepts many connections per time slice of ${name}`, async (t) => {
    const { addresses } = await start(t);
    const advance = stopClock(t);
    let accepted = 0;
    let slices = 0;
    const slice = () => {
      if (accepted % CLIENTS !== 0) {
        advance(20);
        slices++;
      }
      return accepted < addresses.length * CLIENTS && !t.signal.aborted;
    };
    await load(t, slice, addresses[2]!);
    onAccepted(t, () => accepted++);
    for (const [index, address] of addresses.entries()) {
      slices = 0;
      const sockets = Array.from({ length: CLIENTS }, () => connect(placeOf(address)).on('error', () => {}));
      await until(() => accepted === (index + 1) * CLIENTS, 'all are accepted');
      for (const socket of sockets) socket.destroy();
      assert.ok(slices <= CLIENTS / 5, `${address} needed ${slices} slices`);
    }
    t.mock.reset();
  });
}

for (const scheme of ['wss', 'https', 'amqps']) {
  test(`${scheme} serves the newest handshakes of a burst first, and skips those whose clients have left`, async (t) => {
    const { addresses, logged } = await start(t);
    const place = placeOf(addresses.find((address) => address.startsWith(scheme))!);
    const options = { ...place, secureContext: createSecureContext({ ca: [] }), rejectUnauthorized: false };
    stopClock(t);
    const served: number[] = [];
    const sockets = Array.from({ length: CLIENTS }, (_, index) =>
      connectTls(options, () => served.push(index)).on('error', () => {}),
    );
    let accepted = 0;
    onAccepted(t, () => {
      if (++accepted === 10) sockets[50]!.destroy();
    });
    await until(() => served.length === CLIENTS - 1, 'all others are served');
    for (const socket of sockets) socket.destroy();
    t.mock.reset();
    assert.ok(served.indexOf(90) < served.indexOf(30), `${served}`);
    assert.ok(served.indexOf(1) < served.indexOf(30), 'the oldest does not wait for all others');
    assert.ok(logged.some(({ msg }) => String(msg).startsWith('TLS handshakes are overloaded')));
  });
}
