// An event stream is recorded into a replicated queue while its home and its source move. `sim/cluster-moves` is the
// short form.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { connectClient, startApi } from '../sources/harness.js';
import { requires } from '../support/requirements.js';
import { numbers, queue, ReplicatedCluster } from './replicated-cluster.js';

test(
  'a recorded event stream loses nothing in handovers, or when its home crashes',
  requires('nats-server'),
  async (t) => {
    let newest = 0;
    const listeners = new Set<(id: number) => void>();
    const timer = setInterval(() => {
      newest++;
      for (const send of listeners) send(newest);
    }, 5);
    t.after(() => clearInterval(timer));
    const api = await startApi(t, ({ headers }, response) => {
      response.writeHead(200, { 'content-type': 'text/event-stream' }).flushHeaders();
      const send = (id: number) => response.write(`id: ${id}\ndata: ${id}\n\n`);
      for (let id = Number(headers['last-event-id'] ?? newest) + 1; id <= newest; id++) send(id);
      listeners.add(send);
      response.on('close', () => listeners.delete(send));
    });
    const source = { name: 'api', path: '/', stream: 'sse' as const };
    await using system = await ReplicatedCluster.create({
      session: {},
      sources: { api: { http: api.url, budget: '600/1m' } },
      services: [{ code: 1, keep: 'none', source, record: { queue: 41, params: [{}] } }, queue(41)],
    });
    const a = await system.start('a');
    await system.until(() => listeners.size > 0, 'node a runs the source');
    const b = await system.start('b');
    await system.roles({ a: 'home', b: 'standby' });
    const bySequence: number[] = [];
    const addresses = [b.address, a.address, (await system.configure('d')).address];
    (await connectClient(t, addresses)).consume(41, { group: 'g' }, (message) => {
      bySequence[message.sequence - 1] = Number(message.text());
    });
    const recorded = async () => {
      const mark = newest + 100;
      await system.until(() => bySequence.includes(mark), 'the recording continues');
      return bySequence.slice(0, bySequence.indexOf(mark));
    };
    const assertConsecutive = (ids: number[]) => assert.deepEqual(ids, numbers(ids.length, ids[0]));
    await recorded();

    await system.stop('a');
    assertConsecutive(await recorded());
    assert.match(b.dispatcher.stderr, /may have been missed/);

    // Node d keeps no copy, and is the only one left to take the source over.
    const d = await system.start('d');
    await system.roles({ b: 'home', d: '' });
    await system.stop('b');
    await system.until(() => /taking the source over/.test(d.dispatcher.stderr), 'node d runs the source');
    await system.start('b');
    await recorded();
    await system.start('a');
    await system.roles({ a: 'standby', b: 'home' });
    await b.dispatcher.kill();
    assertConsecutive([...new Set(await recorded())]);
  },
);
