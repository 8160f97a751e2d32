import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { Client } from '@trunkline/subscriber/core';
import { configure, nothing } from '../../support/memory-dispatcher.js';
import { BACK, FRONT, MemorySystem } from '../../support/memory-system.js';

/** Situations in which shutdown starts. The process tests cover signals and process exit. */
const moments: Record<string, (system: MemorySystem, clients: readonly Client[]) => unknown> = {
  'while requests are unanswered': (system) => system.client().subscribe(100, { params: 'new' }),
  'while clients reconnect': (_parts, clients) => {
    for (const { connection } of clients) connection.session!.lost('cut');
  },
  'right after a reload that moves streams': async (system) => {
    const moved = [{ code: 100 }, { code: 200, providers: [BACK] }];
    system.server.reload(configure(moved, { drain: '3s' }));
    await system.settle();
  },
  'while a static provider comes back': async (system) => {
    system.server.network.cut(BACK);
    await system.settle();
    system.server.network.restore(BACK);
  },
  'while the provider is unresponsive': (system) => {
    for (const link of system.server.network.links(BACK)) link.dropping = true;
  },
};

for (const [moment, begin] of Object.entries(moments)) {
  test(`shutdown ${moment} completes and sends no new requests upstream`, async () => {
    const services = [
      { code: 100, providers: [BACK], resendAfter: '500ms', probeAfter: '500ms' },
      { code: 200 },
      { code: 300 },
    ];
    const system = await MemorySystem.start(services, { drain: '3s' });
    const { runtime: world, dispatcher } = system.server;
    const bound = await system.bind(BACK);
    // The provider leaves the requests with params 1 unanswered.
    bound.provide(100, ({ params }) => (params === 1 ? new Promise(() => {}) : undefined));
    const clients = [system.client(), system.client()];
    for (const client of clients) for (const params of [1, 2]) client.subscribe(100, { params });
    clients[0]!.subscribe(200);
    // Add a subscriber that never finishes a message, so that the drain runs until its timeout.
    let more = () => false;
    const filler = system.provider();
    filler.provide(300, (subscription) => {
      more = () => subscription.respond('x'.repeat(5000));
    });
    const stuck = system.client({ receiveWindow: 4096 });
    stuck.subscribe(300, {}, () => new Promise(() => {}));
    await system.advance(100);
    // The client neither returns credit nor throttles the subscription, so its responses delay the shutdown.
    Object.assign(stuck.connection.session!, { consume() {}, send() {} });
    for (let item = 0; item < 3; item++) {
      more();
      await system.settle();
    }
    await begin(system, clients);
    const stopping = [dispatcher.stop(), dispatcher.stop()];
    const begun = dispatcher.core.now();
    system.wire.length = 0;
    // Add a subscription and a provider during shutdown.
    clients[1]!.subscribe(100, { params: 'late' });
    const late = system.provider();
    late.provide(200, () => {});
    await system.advance(2900);
    assert.ok(dispatcher.peers.size > 0, 'sessions are still open during the drain');
    await system.advance(1100);
    const [report] = await Promise.all(stopping);
    assert.ok(report!.undeliveredBytes > 0 && dispatcher.core.now() - begun === 4000);
    const upstream = ({ from, type }: { from: string; type: string }) =>
      (type === 'REQUEST' || type === 'PROBE') && (from === BACK || from === `from ${FRONT}`);
    assert.deepEqual(system.wire.filter(upstream), []);
    assert.equal(dispatcher.peers.size, 0);
    assert.deepEqual(system.server.leftovers(), nothing);
    const closing = Promise.all([...clients, bound, late, filler, stuck].map((each) => each.close()));
    await system.advance(10_000);
    await closing;
    assert.equal(world.timers.size, 0);
  });
}
