// Links between nodes over NATS deliver batches unchanged, and go down when a batch is lost.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { type Link, type LinkEvents, silentLog } from '@trunkline/proto/internal';
import { NatsConnection } from '../../../dispatcher/dist/cluster/nats/connection.js';
import { NatsTransport } from '../../../dispatcher/dist/cluster/nats/transport.js';
import { NatsServer } from '../support/nats-server.js';
import { requires } from '../support/requirements.js';
import { until } from '../support/wait.js';

/** A node's NATS transport that records the events of its links. */
class Node implements LinkEvents, AsyncDisposable {
  readonly connection: NatsConnection;
  readonly transport: NatsTransport;
  readonly batches: { readonly link: Link; readonly batch: Uint8Array }[] = [];
  readonly events: string[] = [];
  steps = 0;

  constructor({ url }: NatsServer, name: string) {
    this.connection = new NatsConnection({ servers: [url] }, 'test', name, silentLog);
    this.transport = new NatsTransport(this.connection);
  }

  onBatch(link: Link, batch: Uint8Array): void {
    this.batches.push({ link, batch });
  }

  onUp(): void {
    this.events.push('up');
  }

  onDown(_link: Link, reason: string): void {
    this.events.push(`down: ${reason}`);
  }

  onStepEnd(): void {
    this.steps++;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.transport.close();
    await this.connection.close();
  }
}

/** Opens a link from node `a` to node `b`. */
async function linked(server: NatsServer, a: Node, b: Node): Promise<Link> {
  await until(
    () => a.connection.client !== undefined && b.connection.client !== undefined,
    `both nodes are connected to ${server.url}`,
  );
  await b.transport.listen('nats:b', b);
  const link = a.transport.dial('nats:b', a);
  await until(() => a.events.length === 1, 'the link is up');
  return link;
}

test('preserves batch boundaries in both directions and fragments large batches', requires('nats-server'), async () => {
  await using server = await NatsServer.start('max_payload: 64KB');
  await using a = new Node(server, 'a');
  await using b = new Node(server, 'b');
  const link = await linked(server, a, b);
  const sizes = [1, 65_536, 65_537, 0, 1_000_000, 3];
  const sent = sizes.map((size, index) => new Uint8Array(size).fill(index + 1));
  for (const batch of sent) link.send(batch);
  await until(() => b.batches.length === sizes.length, 'all batches have arrived');
  assert.deepEqual(
    b.batches.map(({ batch }) => batch),
    sent,
  );
  assert.ok(b.batches.every(({ batch }) => batch.constructor === Uint8Array));
  const [first] = b.batches;
  assert.ok(b.batches.every(({ link: accepted }) => accepted === first!.link));
  for (const batch of sent) first!.link.send(batch);
  await until(() => a.batches.length === sizes.length, 'all replies have arrived');
  assert.deepEqual(
    a.batches.map(({ batch }) => batch),
    sent,
  );
  assert.ok(a.steps > 0 && b.steps > 0);
  assert.deepEqual([a.events, b.events], [['up'], []]);
});

test(
  'a link goes down on the first batch after the other node exits and recovers when the node returns',
  requires('nats-server'),
  async () => {
    await using server = await NatsServer.start();
    await using a = new Node(server, 'a');
    let link: Link;
    {
      await using b = new Node(server, 'b');
      link = await linked(server, a, b);
      link.send(new Uint8Array(1));
      await until(() => b.batches.length === 1, 'the batch arrives');
    }
    // Send repeatedly, because the server may process a batch before it notices the closed connection.
    await until(() => {
      link.send(new Uint8Array(2));
      return a.events.length >= 2;
    }, 'the link breaks');
    await a.connection.client!.flush();
    assert.equal(a.events[1], 'down: no responders');
    await using b = new Node(server, 'b');
    await b.transport.listen('nats:b', b);
    await until(() => {
      link.send(new Uint8Array(3));
      return b.batches.length > 0;
    }, 'batches arrive again');
    assert.equal(b.batches[0]!.batch.length, 3);
  },
);

test('both ends of a link go down and recover when the NATS server restarts', requires('nats-server'), async () => {
  await using server = await NatsServer.start();
  await using a = new Node(server, 'a');
  await using b = new Node(server, 'b');
  const link = await linked(server, a, b);
  link.send(new Uint8Array(1));
  await until(() => b.batches.length === 1, 'the batch arrives');
  await server.kill();
  await until(
    () => a.connection.client === undefined && b.connection.client === undefined,
    'both nodes detect the disconnect',
  );
  assert.deepEqual([a.events, b.events], [['up'], []], 'losing the server does not break an idle link');
  link.send(new Uint8Array(2));
  b.batches[0]!.link.send(new Uint8Array(2));
  await until(() => a.events.length + b.events.length === 3, 'both links break');
  assert.deepEqual([a.events[1], b.events[0]], ['down: no connection to NATS', 'down: no connection to NATS']);
  await server.start();
  await until(() => a.events.length === 3, 'the link is up again');
  await until(() => {
    link.send(new Uint8Array(3));
    return b.batches.length > 1;
  }, 'batches arrive again');
  assert.notEqual(b.batches[1]!.link, b.batches[0]!.link);
});

test('a closed link neither sends nor receives', requires('nats-server'), async () => {
  await using server = await NatsServer.start();
  await using a = new Node(server, 'a');
  await using b = new Node(server, 'b');
  const link = await linked(server, a, b);
  link.send(new Uint8Array(1));
  await until(() => b.batches.length === 1, 'the batch arrives');
  link.close();
  link.send(new Uint8Array(2));
  b.batches[0]!.link.send(new Uint8Array(1));
  const other = a.transport.dial('nats:b', a);
  await until(() => a.events.length === 2, 'another link is up');
  other.send(new Uint8Array(3));
  await until(() => b.batches.length === 2, 'the batch of the new link arrives');
  assert.equal(b.batches[1]!.batch.length, 3);
  assert.equal(a.batches.length, 0);
});

test('validates that a NATS address names a node', requires('nats-server'), async () => {
  await using server = await NatsServer.start();
  await using a = new Node(server, 'a');
  assert.throws(() => a.transport.dial('nats:b.c', a), { code: 'ADDRESS_INVALID' });
  await assert.rejects(a.transport.listen('nats:b', a), { code: 'ADDRESS_INVALID' });
  const listener = await a.transport.listen('nats:a', a);
  await assert.rejects(a.transport.listen('nats:a', a), { code: 'ADDRESS_IN_USE' });
  await listener.close();
  await (await a.transport.listen(listener.address, a)).close();
});

test('a large batch does not hold up the batches of another link', requires('nats-server'), async () => {
  await using server = await NatsServer.start();
  await using a = new Node(server, 'a');
  await using b = new Node(server, 'b');
  const link = await linked(server, a, b);
  link.send(Uint8Array.of(1));
  await until(() => b.batches.length === 1, 'the first batch has arrived');
  b.batches[0]!.link.send(Uint8Array.of(2));
  await until(() => a.batches.length === 1, 'the reply has arrived');
  const other = a.transport.dial('nats:b', a);
  await until(() => a.events.length === 2, 'the second link is up');
  link.send(new Uint8Array(8_000_000));
  link.send(new Uint8Array(3));
  other.send(new Uint8Array(2));
  await until(() => b.batches.length === 4, 'all batches have arrived');
  assert.deepEqual(
    b.batches.map(({ batch }) => batch.length),
    [1, 2, 8_000_000, 3],
  );
});
