// Fuzzes the HTTP port of an in-process dispatcher on loopback with mutated HTTP requests and WebSocket frames.
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { connect, type Socket } from 'node:net';
import type { TestContext } from 'node:test';
import { payload, singleMessage, Type } from '@trunkline/proto/internal';
import { connect as connectPublisher } from '@trunkline/publisher';
import { type Client, connect as connectSubscriber } from '@trunkline/subscriber';
import { REQUIREMENTS } from '../../../dispatcher/dist/peers/required-features.js';
import { adminTokenAt } from '../support/admin-token.js';
import { InProcessDaemon, quiet } from '../support/in-process-daemon.js';
import { randomMessage } from './header.js';
import { below, mutate, pick, randomBytes, seededRandom } from './random.js';

/** Number of concurrent connections. */
const CONNECTIONS = 16;

class FuzzTarget {
  readonly port: number;

  private constructor(
    private readonly local: InProcessDaemon,
    private readonly client: Client,
  ) {
    this.port = Number(new URL(local.dispatcher.httpAddress!).port);
  }

  static async open(t: TestContext): Promise<FuzzTarget> {
    const local = await InProcessDaemon.start(t, [{ code: 1 }, { code: 2, kind: 'queue', storage: 'memory' }], {
      http: '127.0.0.1:0',
    });
    const publisher = await connectPublisher(local.address, quiet);
    const client = await connectSubscriber(local.address, quiet);
    t.after(() => Promise.all([client.close(), publisher.close()]));
    publisher.provide(1, ({ params }) => params);
    return new FuzzTarget(local, client);
  }

  /** Checks that the dispatcher still serves other clients and has had no internal error. */
  async check(seed: number): Promise<void> {
    const answer = await this.client.request(1, { params: seed, timeoutMs: 30_000 });
    assert.equal(answer.json(), seed);
    const health = await fetch(`http://127.0.0.1:${this.port}/healthz`);
    assert.equal(health.status, 200);
    const { dispatcher, logged } = this.local;
    assert.equal(dispatcher.core.counters.faults, 0, `seed ${seed}`);
    const errors = logged.filter(({ level }) => Number(level) >= 50);
    assert.deepEqual(errors, [], `seed ${seed}`);
  }

  /** Number of live service requests that the dispatcher has handled. */
  get requests(): number {
    return this.local.dispatcher.core.counters.requests;
  }

  /** Opens concurrent connections that each send some bytes, and records the start of each response. */
  async connectMany(send: (index: number) => Uint8Array): Promise<{ readonly socket: Socket; response: string }[]> {
    return Promise.all(
      Array.from({ length: CONNECTIONS }, async (_, index) => {
        const socket = connect(this.port, '127.0.0.1');
        const one = { socket, response: '' };
        socket.on('error', () => {});
        socket.on('data', (data) => {
          if (one.response.length < 1000) one.response += data.toString('latin1');
        });
        await once(socket, 'connect');
        socket.write(send(index));
        return one;
      }),
    );
  }
}

function requests(port: number): string[] {
  const host = `Host: 127.0.0.1:${port}\r\nAuthorization: Bearer ${adminTokenAt(`http://127.0.0.1:${port}`)}`;
  const action = '{"do": "peek", "code": 2, "after": 0, "limit": 10}';
  const json = `Content-Type: application/json\r\nContent-Length: ${action.length}`;
  return [
    `GET /api/streams?sort=-subscribers&limit=5&where=code%20%3D%3D%201 HTTP/1.1\r\n${host}\r\n\r\n`,
    `GET /api/stream?code=1&params=%7B%22a%22%3A1%7D HTTP/1.1\r\nHost: 127.0.0.1:${port}\r\nAuthorization: Bearer abc\r\n\r\n`,
    `POST /api/do HTTP/1.1\r\n${host}\r\nOrigin: http://127.0.0.1:${port}\r\n${json}\r\n\r\n${action}`,
    `POST /api/do HTTP/1.1\r\n${host}\r\nContent-Type: application/json\r\nTransfer-Encoding: chunked\r\n\r\n10\r\n{"do": "reload"}\r\n0\r\n\r\n`,
    `GET /metrics HTTP/1.1\r\n${host}\r\nX-Forwarded-For: 1.2.3.4\r\n\r\n`,
    `GET /trunkline.js HTTP/1.1\r\n${host}\r\nSec-Fetch-Site: cross-site\r\n\r\n`,
    upgrade(port),
  ];
}

const upgrade = (port: number): string =>
  [
    'GET /trunkline HTTP/1.1',
    `Host: 127.0.0.1:${port}`,
    'Upgrade: websocket',
    'Connection: Upgrade',
    'Sec-WebSocket-Version: 13',
    'Sec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==',
    'Sec-WebSocket-Protocol: trunkline.1',
    '\r\n',
  ].join('\r\n');

/** Encodes a client WebSocket frame (RFC 6455). The mask is all zeros, so the payload is unchanged. */
function frame(opcode: number, body: Uint8Array): Buffer {
  const { length } = body;
  const size = length < 126 ? [0x80 | length] : [0x80 | 126, length >> 8, length & 255];
  return Buffer.concat([Buffer.of(opcode, ...size, 0, 0, 0, 0), body]);
}

/** Returns a valid HELLO followed by random and partly mutated messages. */
function batches(random: () => number): Uint8Array[] {
  const names = { nonce: randomBytes(random, 8), instance: randomBytes(random, 8), name: 'fuzz' };
  // Without features, most message types would end the session before their handlers see them.
  const features = REQUIREMENTS.flatMap((each) => each.features);
  const hello = payload.hello.encode({ ...names, features, heartbeatMs: 1000, maxMessage: 65_536, credit: 100_000 });
  const code = 1 + below(random, 3);
  const usual = [
    singleMessage({ type: Type.REQUEST, code }, payload.request.encode({ request: 1 + below(random, 5) })),
    singleMessage({ type: Type.CANCEL, code }, payload.cancel.encode({ request: 1 + below(random, 5) })),
    singleMessage({ type: Type.CREDIT }, payload.credit.encode({ limit: below(random, 2 ** 32) })),
    singleMessage({ type: Type.OFFER }, payload.offer.encode({ codes: [100 + code], ranges: [] })),
    randomMessage(random),
  ];
  const more = Array.from({ length: 2 + below(random, 8) }, () => pick(random, usual));
  return [
    singleMessage({ type: Type.HELLO }, hello),
    ...more.map((each) => (random() < 0.6 ? mutate(random, each) : each)),
  ];
}

/** Returns WebSocket frames that may be fragmented, have random opcodes or contain mutated bytes. */
function frames(random: () => number): Uint8Array {
  const parts = batches(random).flatMap((batch) => {
    if (random() < 0.8) return [frame(0x82, batch)];
    const cut = below(random, batch.length);
    return [frame(0x02, batch.subarray(0, cut)), frame(0x89, randomBytes(random, 5)), frame(0x80, batch.subarray(cut))];
  });
  if (random() < 0.2) parts.push(frame(0x80 | below(random, 16), randomBytes(random, below(random, 200))));
  const whole = Buffer.concat(parts);
  return random() < 0.5 ? mutate(random, whole) : whole;
}

/** Runs `count` seeds starting at `from`. A failure message names the seed. */
export async function fuzzListeners(t: TestContext, count: number, from = 1): Promise<void> {
  const target = await FuzzTarget.open(t);
  for (let seed = from; seed < from + count; seed++) {
    const random = seededRandom(seed);
    const requested = await target.connectMany(() => mutate(random, Buffer.from(pick(random, requests(target.port)))));
    await target.check(seed);
    for (const { socket, response } of requested) {
      socket.destroy();
      assert.match(response, /^($|HTTP\/1\.1 (?!500))/, `seed ${seed}`);
    }
    const upgraded = await target.connectMany(() => Buffer.concat([Buffer.from(upgrade(target.port)), frames(random)]));
    await target.check(seed);
    for (const { socket, response } of upgraded) {
      socket.destroy();
      assert.match(response, /^($|HTTP\/1\.1 101 )/, `seed ${seed}`);
    }
  }
  // `check` makes one request per seed, so the other requests came from fuzzed sessions.
  assert.ok(target.requests > 3 * count, `only ${target.requests} requests reached the dispatcher core`);
}
