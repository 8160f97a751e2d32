// Sessions that have fallen back to NATS return to the direct address while they are in use.

import assert from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import { singleMessage, Type } from '@trunkline/proto/internal';
import type { Tunnel } from '../../../dispatcher/dist/cluster/rpc/tunnel.js';
import { pushed } from '../support/pushed.js';
import { OutgoingLink } from './network.js';
import { ScriptedCluster, SETTLED } from './scripted-cluster.js';

const NATS = 'tcp://127.0.0.1:7300';
const [PUSHED, QUEUE] = [1, 2];
const SEEDS = [1, 2, 3];

/** Starts two nodes whose new connections fall back to a slow NATS, until `repair` is called. */
async function start(t: TestContext, seed: number) {
  t.mock.restoreAll();
  const services = [
    { code: PUSHED, ...pushed, keep: 'none' },
    { code: QUEUE, kind: 'queue', storage: 'memory' },
  ];
  const system = new ScriptedCluster(services, false, seed);
  await system.start('a', {}, [NATS]);
  await system.start('b');
  await system.wait(SETTLED);
  const { network, nodes, world } = system;
  let isBroken = true;
  const { redial } = OutgoingLink.prototype;
  t.mock.method(OutgoingLink.prototype, 'redial', function (this: OutgoingLink, pause: number) {
    redial.call(this, isBroken && this.process.name === 'b' && this.label !== NATS ? 1_000_000 : pause);
  });
  const send = network.send.bind(network);
  network.send = (wire, toAcceptor, batch) => {
    if (wire.dialled.label === NATS) wire.direction(toAcceptor).spike = world.dice.between(20, 200);
    send(wire, toAcceptor, batch);
  };
  return {
    system,
    a: nodes.get('a')!.dispatcher,
    b: nodes.get('b')!.dispatcher,
    detours: () => [...network.wires].filter(({ dialled }) => dialled.label === NATS && !dialled.closed).length,
    repair: () => {
      isBroken = false;
    },
    /** Calls `act` with ascending numbers for the given time. */
    async repeat(ms: number, every: number, act: (count: number) => void, from = 0): Promise<number> {
      for (let count = from; count < from + ms / every; count++) {
        act(count);
        await system.wait(every);
      }
      return from + ms / every;
    },
  };
}

const upTo = (length: number) => Array.from({ length }, (_, index) => index);

for (const group of ['workers', null]) {
  test(`a busy publisher and consumer move without repeating a job, with the group ${group}`, async (t) => {
    for (const seed of SEEDS) {
      const { system, detours, repair, repeat } = await start(t, seed);
      const jobs: number[] = [];
      const options = { group, concurrency: 3 };
      system.client('b').client.consume(QUEUE, options, async (job) => {
        jobs.push(Number(job.text()));
        assert.equal(job.deliveries, 1);
        await system.sleep(system.world.dice.between(10, 400));
      });
      await system.wait(4000);
      const { publisher } = system.publisher('b');
      const confirmed: number[] = [];
      const publish = (count: number) => void publisher.publish(QUEUE, `${count}`).then(() => confirmed.push(count));
      const before = await repeat(4000, 50, publish);
      assert.equal(detours(), 2);
      repair();
      const total = await repeat(10_000, 50, publish, before);
      assert.equal(detours(), 0, `seed ${seed}`);
      await system.wait(20_000);
      assert.deepEqual([jobs, confirmed], [upTo(total), upTo(total)], `seed ${seed}`);
    }
  });
}

test('a consumer with a long job keeps working, and moves after that job', async (t) => {
  const { system, detours, repair, repeat } = await start(t, 1);
  const finished: string[] = [];
  system.client('b').client.consume(QUEUE, { group: 'g', concurrency: 2 }, async (job) => {
    if (job.text() === 'long') await system.sleep(25_000);
    finished.push(job.signal.aborted ? 'aborted' : job.text());
  });
  const { publisher } = system.publisher('a');
  await system.wait(4000);
  void publisher.publish(QUEUE, 'long');
  await system.wait(1000);
  repair();
  await repeat(20_000, 1000, (count) => void publisher.publish(QUEUE, `${count}`));
  assert.ok(detours() === 1 && finished.length >= 17, `${finished.length} jobs`);
  await system.wait(30_000);
  assert.deepEqual([detours(), finished], [0, [...upTo(20).map(String), 'long']]);
});

test('pushes that never pause move, and keep their order', async (t) => {
  const { system, a, b, detours, repair, repeat } = await start(t, 1);
  const params = upTo(20)
    .map(String)
    .find((each) => b.cluster!.ownerOf(PUSHED, each) === 'a')!;
  const accept = t.mock.method(a.pushes, 'accept');
  const outcomes: unknown[] = [];
  const push = (count: number) => {
    const message = singleMessage({ type: Type.RESPONSE, code: PUSHED }, Uint8Array.of(count >> 8, count));
    void b.pushes.router!.push(PUSHED, [{ params, message }], 10_000).then(([outcome]) => outcomes.push(outcome));
  };
  const before = await repeat(4000, 10, push);
  assert.equal(detours(), 1);
  repair();
  const total = await repeat(6000, 10, push, before);
  await system.wait(1000);
  assert.deepEqual([detours(), outcomes.filter((outcome) => 'sequence' in Object(outcome)).length], [0, total]);
  const numberOf = ({ message }: { message: Uint8Array }) => 256 * message.at(-2)! + message.at(-1)!;
  assert.deepEqual(
    accept.mock.calls.map((call) => numberOf(call.arguments[1])),
    upTo(total),
  );
});

function tunnelEnd() {
  const end = {
    tunnel: undefined as Tunnel | undefined,
    bytes: [] as number[],
    hasEnded: false,
    write: (count: number) => end.tunnel!.write(Uint8Array.of(count), () => {}),
    attach(tunnel: Tunnel | undefined) {
      end.tunnel = tunnel;
      const onEnd = () => {
        end.hasEnded = true;
      };
      tunnel!.events = { onBytes: (bytes) => end.bytes.push(...bytes) > 0, onStop() {}, onEnd };
    },
  };
  return end;
}

async function startTunnel(t: TestContext, seed: number) {
  const cluster = await start(t, seed);
  const [near, far] = [tunnelEnd(), tunnelEnd()];
  cluster.a.nodeServices!.tunnels.accept = far.attach;
  cluster.b.nodeServices!.tunnels.open('a', '{}', near.attach);
  await cluster.system.wait(4000);
  assert.equal(cluster.detours(), 1);
  cluster.repair();
  const writeBoth = (count: number) => {
    for (const end of [near, far]) end.write(count);
  };
  return { ...cluster, near, far, writeBoth };
}

const bytesUpTo = (length: number) => upTo(length).map((count) => count % 256);

test('an AMQP tunnel moves with all of its bytes in order', async (t) => {
  for (const seed of SEEDS) {
    const { system, near, far, detours, repeat, writeBoth } = await startTunnel(t, seed);
    const total = await repeat(6000, 10, writeBoth);
    await system.wait(1000);
    assert.deepEqual([detours(), near.hasEnded, far.hasEnded], [0, false, false]);
    assert.deepEqual([near.bytes, far.bytes], [bytesUpTo(total), bytesUpTo(total)]);
    near.tunnel!.close();
    await system.wait(100);
    assert.deepEqual([near.hasEnded, far.hasEnded], [true, true]);
  }
});

test('a tunnel that one end closes while it moves delivers what that end has written', async (t) => {
  for (const delay of [0, 50, 150, 300]) {
    for (const closing of ['near', 'far'] as const) {
      const ends = await startTunnel(t, delay + 1);
      const { system, repeat, writeBoth, near, far } = ends;
      const expect = t.mock.method(far.tunnel!, 'expect');
      let total = 0;
      while (expect.mock.callCount() === 0) total = await repeat(10, 10, writeBoth, total);
      total = await repeat(delay, 10, writeBoth, total);
      ends[closing].tunnel!.close();
      await system.wait(2000);
      assert.deepEqual((closing === 'near' ? far : near).bytes, bytesUpTo(total), `${closing} after ${delay} ms`);
      assert.deepEqual([near.hasEnded, far.hasEnded, ends.detours()], [true, true, 0]);
    }
  }
});

test('a tunnel stays on NATS if the home refuses to move it', async (t) => {
  const { system, near, far, detours, repeat, writeBoth } = await startTunnel(t, 1);
  Object.defineProperty(far.tunnel, 'mayMove', { value: false });
  const total = await repeat(70_000, 100, writeBoth);
  await system.wait(1000);
  assert.deepEqual([detours(), near.hasEnded, near.bytes, far.bytes], [1, false, bytesUpTo(total), bytesUpTo(total)]);
});
