import assert from 'node:assert/strict';
import { test } from 'node:test';
import {
  OFFSET,
  payload,
  type Session,
  type SessionContext,
  type SessionEvents,
  SessionHost,
  type SessionHostOptions,
  singleMessage,
  TrunklineError,
  Type,
} from '@trunkline/proto/internal';
import { MemoryLink, MemoryRuntime } from '../support/memory-link.js';
import { Scripted } from './session-ends.js';

class HostWorld {
  readonly world = new MemoryRuntime();
  readonly open: Session[] = [];
  readonly closed: string[] = [];
  on: Partial<SessionEvents> = {};
  readonly host: SessionHost;
  private readonly context: SessionContext;

  constructor(options: Partial<SessionHostOptions> = {}, more: Partial<SessionContext> = {}) {
    this.context = { ...this.world.context(), ...more };
    const events: SessionEvents = {
      onOpen: (session) => {
        this.open.push(session);
        this.on.onOpen?.(session);
      },
      onControl: (session, type, batch, at) => this.on.onControl?.(session, type, batch, at),
      onData: () => {},
      onCredit: () => {},
      onClosed: (session, reason) => {
        this.open.splice(this.open.indexOf(session), 1);
        this.closed.push(reason.code);
      },
    };
    this.host = new SessionHost({ context: this.context, events, maxSessions: 100_000, ...options });
  }

  /** Creates a scripted peer that has no session yet. */
  peer(): Scripted {
    const peer = new Scripted();
    peer.link = new MemoryLink(this.world, 'peer', peer.events);
    const accepted = new MemoryLink(this.world, 'accepted', this.host, true);
    peer.link.peer = accepted;
    accepted.peer = peer.link;
    return peer;
  }

  async hello(peer: Scripted, fields: Partial<payload.Hello> = {}): Promise<void> {
    const defaults = {
      nonce: new Uint8Array([1]),
      instance: new Uint8Array([2]),
      heartbeatMs: 2000,
      maxMessage: 65536,
    };
    peer.send({ type: Type.HELLO }, payload.hello.encode({ ...defaults, credit: 1000, ...fields }));
    await this.world.settle();
  }
}

test('rejects a HELLO whose name or token contains a lone surrogate, with the reason (M-21)', async () => {
  const made = new HostWorld();
  for (const field of ['name', 'token']) {
    const hello = payload.hello.encode({ nonce: Uint8Array.of(1), instance: Uint8Array.of(2), [field]: 'team XYZ' });
    // Insert a lone surrogate as a non-validating UTF-8 encoder would write it.
    hello.set([0xed, 0xa0, 0xbd], Buffer.from(hello).indexOf('XYZ'));
    const peer = made.peer();
    peer.send({ type: Type.HELLO }, hello);
    await made.world.settle();
    const [bye] = peer.payloads(Type.BYE, payload.bye);
    assert.deepEqual([bye!.code, bye!.retryable], ['REQUEST_INVALID', false]);
    assert.match(bye!.message, /truncated in the middle of a character/);
  }
  const malformed = made.peer();
  malformed.send({ type: Type.HELLO }, Uint8Array.of(0x1a, 3, 0xff, 0xfe, 0xfd));
  await made.world.settle();
  assert.deepEqual([malformed.take(), made.open], [[], []]);
});

test('answers a repeated HELLO again, and starts a new session for a new nonce (M-23, M-24)', async () => {
  const made = new HostWorld();
  const peer = made.peer();
  await made.hello(peer);
  const [first] = made.open;
  await made.hello(peer);
  assert.deepEqual(peer.take(), ['WELCOME', 'WELCOME']);
  assert.deepEqual(made.open, [first]);
  await made.hello(peer, { nonce: new Uint8Array([7]) });
  assert.deepEqual(made.closed, ['SESSION_LOST']);
  assert.equal(made.open.length, 1);
  assert.notEqual(made.open[0], first);
  assert.equal(made.host.size, 1);
  assert.deepEqual(peer.take(), ['WELCOME']);
  made.host.close();
  await made.world.settle();
  assert.equal(made.world.timers.size, 0);
});

test('drops a HELLO with a missing or oversized nonce or instance ID (M-21)', async () => {
  const made = new HostWorld();
  const long = new Uint8Array(65);
  for (const fields of [
    { nonce: new Uint8Array(0) },
    { instance: new Uint8Array(0) },
    { nonce: long },
    { instance: long },
  ]) {
    const peer = made.peer();
    await made.hello(peer, fields);
    assert.deepEqual(peer.take(), []);
  }
  assert.equal(made.host.size, 0);
  assert.equal(made.host.strangers, 4);
  const known = made.peer();
  await made.hello(known);
  await made.hello(known, { nonce: long });
  assert.equal(made.host.size, 1, 'the existing session stays open');
  assert.deepEqual(made.open[0]?.faults, { payload: 1 });
});

test('replies RESET to a peer without a session, except to RESET, BYE or malformed input (M-29)', async () => {
  const made = new HostWorld();
  const peer = made.peer();
  for (const type of [Type.HEARTBEAT, Type.RESET, Type.BYE]) {
    peer.send({ type });
    await made.world.settle();
  }
  peer.link.send(new Uint8Array(64));
  await made.world.settle();
  assert.deepEqual(peer.take(), ['RESET']);
  assert.equal(made.host.strangers, 1);
  assert.equal(made.host.size, 0);
});

test('rejects a HELLO with a code for the session limit, bad credentials, shutdown or a zero heartbeat', async () => {
  const made = new HostWorld({
    maxSessions: 1,
    authenticate: ({ token }) => (token === 'no' ? new TrunklineError('UNAUTHENTICATED') : undefined),
  });
  const codes: string[] = [];
  const refused = async (fields: Partial<payload.Hello> = {}) => {
    const peer = made.peer();
    await made.hello(peer, fields);
    codes.push(...peer.payloads(Type.BYE, payload.bye).map(({ code, retryable }) => `${code} ${retryable}`));
  };
  await refused({ token: 'no' });
  await refused({ heartbeatMs: 0 });
  await made.hello(made.peer());
  await refused();
  made.host.refuseNew();
  await refused();
  assert.deepEqual(codes, [
    'UNAUTHENTICATED false',
    'REQUEST_INVALID false',
    'LIMIT_EXCEEDED true',
    'SHUTTING_DOWN true',
  ]);
  assert.equal(made.host.size, 1);
});

test('removes the session and its link when the session is closed in onOpen', async () => {
  const made = new HostWorld();
  made.on.onOpen = (session) => session.close('KICKED');
  const peer = made.peer();
  await made.hello(peer);
  assert.deepEqual(peer.take(), ['WELCOME', 'BYE']);
  assert.equal(made.host.size, 0);
  peer.send({ type: Type.HEARTBEAT });
  await made.world.settle();
  assert.deepEqual(peer.take(), ['RESET'], 'the link has no session any more');
  assert.equal(made.world.timers.size, 0);
});

test('an internal error ends one session without affecting the others', async () => {
  const faults: unknown[] = [];
  const made = new HostWorld({}, { onFault: (error) => faults.push(error) });
  const [bad, good] = [made.peer(), made.peer()];
  for (const peer of [bad, good]) await made.hello(peer);
  const [first] = made.open;
  made.on.onControl = (session) => {
    if (session === first) throw new Error('a bug');
    session.send({ type: Type.ACCEPTED });
  };
  for (const peer of [bad, good]) peer.send({ type: Type.REQUEST });
  await made.world.settle();
  assert.equal(faults.length, 1);
  assert.deepEqual(bad.take(), ['WELCOME', 'RESET']);
  assert.deepEqual(good.take(), ['WELCOME', 'ACCEPTED']);
  assert.equal(made.host.size, 1);
});

test('pings all sessions in bursts after an unidentified disconnect', async () => {
  const made = new HostWorld();
  const peers: Scripted[] = [];
  for (let count = 0; count < 1000; count++) {
    const peer = made.peer();
    peers.push(peer);
    peer.send(
      { type: Type.HELLO },
      payload.hello.encode({ nonce: new Uint8Array([1]), instance: new Uint8Array([2]), heartbeatMs: 60_000 }),
    );
  }
  await made.world.settle();
  const timers = made.world.timers.size;
  const pinged = () => peers.filter(({ batches }) => batches.length > 1).length;
  made.host.onSuspect();
  made.host.onSuspect();
  await made.world.settle();
  assert.equal(pinged(), 256);
  await made.world.advance(30);
  assert.equal(pinged(), 1000);
  await made.world.advance(100);
  assert.ok(
    peers.every(({ batches }) => batches.length === 3),
    'a second sweep covers the disconnect during the first',
  );
  assert.equal(made.world.timers.size, timers);
  made.host.onSuspect();
  made.host.close();
  assert.equal(made.world.timers.size, 0);
});

test('rejects a HELLO of another protocol version with BYE and ignores its other messages (M-88)', async () => {
  const made = new HostWorld();
  const spoiled = (type: number, version: number) => {
    const batch = singleMessage({ type });
    batch[OFFSET.version] = version;
    return batch;
  };
  for (const version of [0, 2, 255]) {
    const peer = made.peer();
    peer.link.send(spoiled(Type.HELLO, version));
    await made.world.settle();
    assert.deepEqual(
      peer.payloads(Type.BYE, payload.bye).map(({ code, retryable }) => [code, retryable]),
      [['VERSION_UNSUPPORTED', false]],
    );
  }
  const peer = made.peer();
  const wrongLength = spoiled(Type.HELLO, 2);
  wrongLength[OFFSET.length] = 200;
  for (const batch of [...[Type.REQUEST, Type.BYE, Type.RESET].map((type) => spoiled(type, 2)), wrongLength]) {
    peer.link.send(batch);
    await made.world.settle();
  }
  assert.deepEqual(peer.take(), []);
  assert.equal(made.host.size, 0);
  assert.equal(made.host.strangers, 7);
  // Within a session, a HELLO of another version is dropped like any malformed batch.
  const known = made.peer();
  await made.hello(known);
  known.take();
  known.link.send(spoiled(Type.HELLO, 2));
  await made.world.settle();
  assert.deepEqual([known.take(), made.host.size], [[], 1]);
});

test('ignores a new HELLO until all messages before the previous BYE are processed (M-31)', async () => {
  const made = new HostWorld();
  let handled = 0;
  made.on.onControl = () => {
    handled++;
    made.world.time += 5;
  };
  const peer = made.peer();
  await made.hello(peer);
  const request = singleMessage({ type: Type.REQUEST });
  peer.link.send(Uint8Array.from({ length: 100 * request.length }, (_, at) => request[at % request.length]!));
  peer.send({ type: Type.BYE }, payload.bye.encode({ code: 'CLOSED', message: '', retryable: false }));
  await made.hello(peer, { nonce: new Uint8Array([7]) });
  await made.world.advance(2000);
  assert.equal(handled, 100);
  assert.deepEqual(made.closed, ['CLOSED']);
  peer.take();
  await made.hello(peer, { nonce: new Uint8Array([7]) });
  assert.equal(made.open.length, 1);
  assert.deepEqual(peer.take(), ['WELCOME']);
});

test('destroys the connection of a peer that times out', async () => {
  const made = new HostWorld();
  const peer = made.peer();
  await made.hello(peer);
  let abandoned = 0;
  Object.assign(made.open[0]!.link, { abandon: () => abandoned++ });
  await made.world.advance(10_000);
  assert.deepEqual(made.closed, ['SESSION_LOST']);
  assert.equal(abandoned, 1);
});

test('authenticates a repeated HELLO once, and discards the result if the peer disconnects (M-23)', async () => {
  const answers: ((admission: object | TrunklineError) => void)[] = [];
  const authenticate = () => new Promise<object | TrunklineError>((resolve) => answers.push(resolve));
  const made = new HostWorld({ authenticate, maxSessions: 2 });
  const peer = made.peer();
  await made.hello(peer);
  await made.hello(peer);
  peer.send({ type: Type.HEARTBEAT }, payload.heartbeat.encode({ batches: 1 }));
  await made.world.settle();
  assert.deepEqual([answers.length, peer.take()], [1, []]);
  const who = { name: 'ada' };
  answers[0]!(who);
  await made.world.settle();
  assert.deepEqual(peer.take(), ['WELCOME']);
  assert.equal(made.open[0]!.admission, who);

  const gone = made.peer();
  await made.hello(gone);
  const third = made.peer();
  await made.hello(third);
  assert.deepEqual(third.take(), ['BYE'], 'pending authentications count towards the session limit');
  gone.link!.close();
  made.host.onDown((gone.link as MemoryLink).peer!, 'gone');
  answers[1]!(who);
  await made.world.settle();
  assert.equal(made.host.size, 1);

  const wrong = made.peer();
  await made.hello(wrong);
  answers[2]!(new TrunklineError('UNAUTHENTICATED'));
  await made.world.settle();
  assert.deepEqual(wrong.take(), ['BYE']);
  assert.equal(made.host.size, 1);
  made.host.close();
});
