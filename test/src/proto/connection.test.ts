import assert from 'node:assert/strict';
import { test } from 'node:test';
import {
  Connection,
  type ConnectionOptions,
  OFFSET,
  payload,
  type Role,
  type Session,
  SessionHost,
  silentLog,
  singleMessage,
  TrunklineError,
  Type,
} from '@trunkline/proto/internal';
import { MemoryNetwork, MemoryRuntime } from '../support/memory-link.js';

const [A, B, C] = ['tcp://127.0.0.1:1', 'tcp://127.0.0.1:2', 'tcp://127.0.0.1:3'] as const;

class ConnectionWorld {
  readonly world = new MemoryRuntime();
  readonly network = new MemoryNetwork(this.world);
  readonly eventLog: string[] = [];
  readonly sessions: Session[] = [];

  /** Starts a peer that accepts every HELLO, unless `refuse` returns an error. */
  async listen(address: string, refuse: () => TrunklineError | undefined = () => undefined): Promise<SessionHost> {
    const nothing = () => {};
    const host = new SessionHost({
      context: this.world.context(),
      maxSessions: 10,
      authenticate: refuse,
      events: {
        onOpen: (session) => this.sessions.push(session),
        onControl: nothing,
        onData: nothing,
        onCredit: nothing,
        onClosed: nothing,
      },
    });
    await this.network.listen(address, host);
    return host;
  }

  role(name = ''): Role {
    return {
      onOpen: () => this.eventLog.push(`${name}open`),
      onControl: () => false,
      onData: () => false,
      onCredit: () => {},
      onLost: ({ code }, final) => this.eventLog.push(`${name}${final ? 'over' : 'lost'} ${code}`),
    };
  }

  connect(addresses: readonly string[], options: Partial<ConnectionOptions> = {}): Connection {
    const connection = new Connection({
      context: this.world.context(),
      transport: this.network,
      addresses,
      log: silentLog,
      ...options,
    });
    connection.addRole(this.role());
    return connection;
  }
}

const busy = () => new TrunklineError('LIMIT_EXCEEDED', 'full', { retryable: true });

test('tries addresses in order, each until its timeout, and then starts over', async () => {
  const made = new ConnectionWorld();
  const connection = made.connect([A, B, C], { attempt: 1000 });
  const tried: string[] = [];
  for (let step = 0; step < 7; step++) {
    tried.push(connection.address);
    await made.world.advance(1000);
  }
  assert.deepEqual(tried, [A, B, C, A, B, C, A]);
  await made.listen(B);
  await made.world.settle();
  assert.equal(connection.state, 'open');
  assert.equal(connection.address, B);
  await connection.close();
  await made.world.settle();
  assert.equal(made.world.timers.size, 0);
});

test('replaces a half-open link to a single address, and leaves reconnecting a closed link to the transport', async () => {
  const made = new ConnectionWorld();
  await made.listen(A);
  const connection = made.connect([A], { attempt: 1000 });
  await made.world.settle();
  assert.equal(connection.state, 'open');
  const [dead] = made.network.links(A);
  dead!.dropping = true;
  await made.world.advance(60_000);
  assert.equal(connection.state, 'open');
  const links = made.network.links(A);
  assert.ok(links.length === 1 && links[0] !== dead, 'a single new link has replaced the dead one');
  made.network.forget(A);
  made.network.cut(A);
  await made.world.advance(60_000);
  assert.equal(connection.state, 'connecting');
  assert.deepEqual(made.network.links(A), links);
});

test('connects to one of several addresses although the handshake takes longer than the first attempt', async () => {
  const made = new ConnectionWorld();
  made.world.latency = 1500;
  await made.listen(B);
  await made.listen(C);
  const connection = made.connect([A, B, C]);
  await made.world.advance(12_000);
  assert.deepEqual([connection.state, connection.address], ['open', B]);
});

test('lengthens the attempt up to five times for a silent address, but not for one that has failed', async () => {
  const made = new ConnectionWorld();
  await made.network.listen(A, { onBatch: () => {} });
  const connection = made.connect([A, B], { attempt: 1000 });
  let tried = '';
  for (let step = 0; step < 22; step++) {
    tried += connection.address === A ? 'A' : 'B';
    await made.world.advance(1000);
  }
  assert.equal(tried, 'ABAABAAAABAAAAABAAAAAB');
});

test('tries new tokens for 30 seconds, not counting the time offline', async () => {
  const made = new ConnectionWorld();
  let isExpired = false;
  const refuse = () => (isExpired ? new TrunklineError('UNAUTHENTICATED', 'expired') : undefined);
  await made.listen(A, refuse);
  const connection = made.connect([A], { token: () => 'cached' });
  const expire = async (ms: number) => {
    isExpired = true;
    made.sessions.at(-1)!.close('UNAUTHENTICATED', 'expired', true);
    await made.world.advance(ms);
  };
  await made.world.settle();
  await expire(2000);
  made.network.cut(A);
  await made.world.advance(60_000);
  made.network.restore(A);
  await made.world.advance(15_000);
  isExpired = false;
  await made.world.advance(5000);
  assert.equal(connection.state, 'open');
  await expire(29_000);
  assert.equal(connection.state, 'connecting');
  await made.world.advance(6000);
  assert.equal(connection.closedBy?.code, 'UNAUTHENTICATED');
});

test('fails over immediately after a retryable rejection', async () => {
  const made = new ConnectionWorld();
  await made.listen(A, busy);
  await made.listen(B);
  const connection = made.connect([A, B], { attempt: 60_000 });
  await made.world.advance(100);
  assert.equal(connection.state, 'open');
  assert.equal(connection.address, B);
});

test('backs off when every peer rejects the session as retryable', async () => {
  const made = new ConnectionWorld();
  let asked = 0;
  const refuse = () => {
    asked++;
    return busy();
  };
  await made.listen(A, refuse);
  await made.listen(B, refuse);
  const connection = made.connect([A, B]);
  await made.world.advance(60_000);
  assert.ok(asked >= 20 && asked <= 100, `${asked} attempts in one minute`);
  assert.equal(connection.state, 'connecting');
  await connection.close();
  assert.equal(made.world.timers.size, 0);
});

test('extends the attempt timeout by the backoff before HELLO', async () => {
  for (const addresses of [[A, B], [B]]) {
    const made = new ConnectionWorld();
    let asked = 0;
    await made.listen(B, () => (++asked < 3 ? busy() : undefined));
    const context = made.world.context();
    const random = { next: () => 0.5, bytes: (length: number) => context.random.bytes(length) };
    const connection = made.connect(addresses, { context: { ...context, random }, attempt: 100, jitter: 10_000 });
    await made.world.advance(60_000);
    assert.equal(connection.state, 'open', `${addresses}: ${asked} attempts`);
    await connection.close();
    await made.world.settle();
    assert.equal(made.world.timers.size, 0);
  }
});

test('closes the connection with the code of a non-retryable rejection', async () => {
  const made = new ConnectionWorld();
  await made.listen(A, () => new TrunklineError('UNAUTHENTICATED'));
  const connection = made.connect([A]);
  await assert.rejects(Promise.all([connection.ready(), made.world.settle()]), { code: 'UNAUTHENTICATED' });
  assert.deepEqual(made.eventLog, ['over UNAUTHENTICATED']);
  await assert.rejects(connection.ready(), { code: 'UNAUTHENTICATED' });
  assert.equal(made.world.timers.size, 0);
});

test('closes the connection on a BYE in another protocol version (M-88)', async () => {
  const made = new ConnectionWorld();
  await made.network.listen(A, {
    onBatch: (link) => {
      const bye = singleMessage({ type: Type.BYE });
      bye[OFFSET.version] = 2;
      link.send(bye);
    },
  });
  const connection = made.connect([A]);
  await assert.rejects(Promise.all([connection.ready(), made.world.settle()]), {
    code: 'VERSION_UNSUPPORTED',
    message: 'the peer uses protocol version 2, but only version 1 is supported',
  });
  assert.deepEqual(made.eventLog, ['over VERSION_UNSUPPORTED']);
  assert.equal(made.world.timers.size, 0);
});

test('reconnects immediately after one RESET, and backs off after repeated RESETs', async () => {
  const made = new ConnectionWorld();
  await made.listen(A);
  const connection = made.connect([A]);
  await made.world.advance(5000);
  assert.deepEqual(made.eventLog.splice(0), ['open']);
  const reset = (session: Session) => session.link.send(singleMessage({ type: Type.RESET }));
  reset(made.sessions[0]!);
  await made.world.settle();
  assert.deepEqual(made.eventLog.splice(0), ['lost SESSION_LOST', 'open']);
  let resets = 0;
  const seen = new Set(made.sessions.slice(0, 1));
  for (let step = 0; step < 600; step++) {
    const last = made.sessions.at(-1)!;
    if (!seen.has(last)) {
      seen.add(last);
      resets++;
      reset(last);
    }
    await made.world.advance(100);
  }
  assert.ok(resets >= 15 && resets <= 80, `${resets} resets in a minute`);
  await made.world.advance(10_000);
  assert.equal(connection.state, 'open');
});

test('spreads reconnects over time after a network failure (M-22)', async () => {
  const made = new ConnectionWorld();
  await made.listen(A);
  const connections = Array.from({ length: 10 }, () => made.connect([A]));
  await made.world.advance(2000);
  made.network.cut(A);
  await made.world.settle();
  made.network.restore(A);
  await made.world.settle();
  const times = new Set<number>();
  let left = connections.length;
  for (let step = 0; step < 110 && left > 0; step++) {
    await made.world.advance(1);
    const waiting = connections.filter(({ state }) => state !== 'open').length;
    if (waiting < left) times.add(step);
    left = waiting;
  }
  assert.equal(left, 0);
  assert.ok(times.size >= 5, `${times.size} distinct reconnect times`);
});

test('close resolves in every state, is idempotent and leaves no timer', async () => {
  const states: [string, (made: ConnectionWorld, connection: Connection) => Promise<unknown>][] = [
    ['no listener', async () => {}],
    ['HELLO is unanswered', async (made) => void (await made.network.listen(A, { onBatch: () => {} }))],
    ['open', async (made) => made.listen(A)],
    [
      'cut',
      async (made) =>
        made
          .listen(A)
          .then(() => made.world.settle())
          .then(() => made.network.cut(A)),
    ],
    ['refused', async (made) => made.listen(A, () => new TrunklineError('FORBIDDEN'))],
    ['waiting to retry HELLO', async (made) => made.listen(A, busy)],
  ];
  for (const [name, bring] of states) {
    const made = new ConnectionWorld();
    let disposed = 0;
    const connection = made.connect([A], { dispose: async () => void disposed++ });
    await bring(made, connection);
    await made.world.settle();
    await Promise.all([connection.close(), connection.close(), made.world.settle()]);
    await connection.close();
    assert.equal(connection.state, 'closed', name);
    assert.equal(disposed, 1, name);
    await made.world.advance(10_000);
    assert.equal(made.world.timers.size, made.sessions.filter(({ state }) => state === 'open').length * 2, name);
  }
});

test('lets a role close the connection from inside a callback', async () => {
  const made = new ConnectionWorld();
  const host = await made.listen(A);
  let disposed = false;
  let done: Promise<void> | undefined;
  const connection = made.connect([A], {
    dispose: async () => {
      await new Promise((resolve) => setImmediate(resolve));
      disposed = true;
    },
  });
  const leaving: Role = { ...made.role('second '), onOpen: () => void connection.close() };
  connection.addRole(leaving);
  connection.addRole(made.role('third '));
  await made.world.settle();
  assert.deepEqual(made.eventLog, ['open', 'over CLOSED', 'second over CLOSED', 'third over CLOSED']);
  assert.equal(host.size, 0);

  disposed = false;
  const again = new Connection({
    context: made.world.context(),
    transport: made.network,
    addresses: [A],
    log: silentLog,
    dispose: async () => {
      await new Promise((resolve) => setImmediate(resolve));
      disposed = true;
    },
  });
  const role: Role = {
    ...made.role(),
    onLost: () => {
      done = again.removeRole(role).then(() => assert.ok(disposed, 'resolved before the transport was disposed of'));
    },
  };
  again.addRole(role);
  await made.world.settle();
  made.sessions.at(-1)!.close('KICKED');
  await made.world.settle();
  await done;
  assert.ok(disposed);
});

test('leaves no timer when a role closes the connection in onLost', async () => {
  const made = new ConnectionWorld();
  await made.listen(A);
  const connection = made.connect([A, B]);
  connection.addRole({ ...made.role(), onLost: (_reason, final) => void (final || connection.close()) });
  await made.world.settle();
  made.network.cut(A);
  await made.world.settle();
  assert.equal(connection.state, 'closed');
  assert.equal(made.world.timers.size, 0);
});

test('consumes data and counts control messages that no role handles', async () => {
  const made = new ConnectionWorld();
  await made.listen(A);
  const connection = made.connect([A]);
  await made.world.settle();
  const [session] = made.sessions;
  const size = 100_000;
  assert.ok(session!.reserveData(size) >= 0);
  session!.target.set(singleMessage({ type: Type.RESPONSE }, new Uint8Array(size - 32)));
  session!.send({ type: Type.STATUS }, payload.status.encode({}));
  await made.world.settle();
  assert.equal(session!.outstanding, 0);
  assert.deepEqual(connection.session?.faults, { unexpected: 1 });
});

test('reports each outage once after a second, with every address that was tried', async () => {
  const made = new ConnectionWorld();
  const lines: string[] = [];
  const connection = made.connect([A, B], {
    log: { ...silentLog, warn: (_fields, message) => lines.push(message) },
    seeks: 'provider',
  });
  await made.world.advance(5000);
  assert.deepEqual(lines.splice(0), [`no provider at ${A} (no connection) yet; still trying`]);
  const late = assert.rejects(connection.ready(undefined, 3000), {
    code: 'TIMEOUT',
    message: `no provider at ${A} (no connection), ${B} (no connection) within 3000 ms`,
    retryable: true,
  });
  await made.world.advance(3000);
  await late;
  await made.listen(B);
  await made.world.advance(5000);
  assert.equal(connection.state, 'open');
  const received: string[] = [];
  connection.addRole({ ...made.role(), onWaiting: ({ message }) => received.push(message) > 0 });
  made.network.cut(B);
  made.network.forget(B);
  await made.world.advance(900);
  assert.deepEqual(received, [], 'a short outage is not reported');
  await made.world.advance(60_000);
  assert.equal(received.length, 1);
  assert.match(received[0]!, /^no provider at .*; still trying$/);
  assert.deepEqual(lines, []);
  await connection.close();
});

test('gives the handshake at a busy address the whole of each longer attempt', async () => {
  const made = new ConnectionWorld();
  const extended: string[] = [];
  const dial = (label: string) => ({
    label,
    trouble: label === A ? 'handshake timed out' : 'ECONNREFUSED',
    send() {},
    close() {},
    extendHandshake: (ms: number) => void extended.push(`${label} ${ms}`),
  });
  const connection = made.connect([A, B], { transport: { dial, listen: () => assert.fail() } });
  await made.world.advance(2000);
  assert.equal(connection.address, B);
  await made.world.advance(31_000);
  assert.deepEqual(extended, [`${A} 4000`, `${A} 8000`, `${A} 10000`, `${A} 10000`]);
});

test('extends the next handshake at a single address that has not answered HELLO', async () => {
  const made = new ConnectionWorld();
  await made.network.listen(A, { onBatch: () => {} });
  const extended: number[] = [];
  const extendHandshake = (ms: number) => void extended.push(ms);
  const dial: MemoryNetwork['dial'] = (...given) => Object.assign(made.network.dial(...given), { extendHandshake });
  made.connect([A], { transport: { dial, listen: () => assert.fail() } });
  await made.world.settle();
  await made.world.advance(11_000);
  assert.deepEqual(extended, [10_000]);
});
