// Dispatcher processes restart under continuous posts to a recorded service. `sim/cluster-recording` is the short form.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { ReplicatedCluster } from '../replication/replicated-cluster.js';
import { ProcessSystem } from '../support/process-system.js';
import { requires } from '../support/requirements.js';
import { ContinuousPosts, recordedPushes, untilReady } from './recording.js';

// The `drain` of `deploy/cluster`, because a busy machine may need more than the default for a takeover.
const settings = { session: {}, drain: '20s', http: '127.0.0.1:0', services: recordedPushes };
const LOSS = /failed to record|may have been missed/;

const homes = { 'a fixed home': 'a', 'a moving home': ['a', 'b', 'c'], 'a replicated home without a standby': ['a'] };

for (const [kind, home] of Object.entries(homes)) {
  for (const route of ['NATS', 'direct links']) {
    test(`rolling restarts lose no accepted event with ${kind}, over ${route}`, requires('nats-server'), async (t) => {
      await using system = await ReplicatedCluster.create({ ...settings, cluster: { home } });
      const urls = new Map<string, string>();
      const start = async (node: string) => {
        const { address } = await system.configure(node);
        await system.start(node, route === 'NATS' ? {} : { address });
        urls.set(node, system.http(node));
        await untilReady(system.http(node));
      };
      const stop = async (node: string) => {
        await system.stop(node);
        urls.delete(node);
        assert.doesNotMatch(system.node(node).dispatcher.stderr, LOSS);
      };
      for (const node of 'abc') await start(node);
      await using posts = new ContinuousPosts(urls);
      await posts.advance();

      for (const node of 'abcacb') {
        await stop(node);
        await start(node);
      }
      // Streams move while node a is away, and their new owner leaves as soon as it is back.
      // Without a standby, no post can be stored meanwhile.
      const proceed = (count?: number) => (home.length > 1 ? posts.advance(count) : posts.untilRefused());
      await stop('a');
      await proceed();
      await start('d');
      await proceed(50);
      await start('a');
      await stop('d');

      t.diagnostic(`${await posts.assertRecorded(await system.node('b').client())} events`);
      for (const node of 'abc') await stop(node);
    });
  }
}

test('a restart of the only NATS server loses no accepted event', requires('nats-server'), async () => {
  await using system = await ReplicatedCluster.create({ ...settings, cluster: { home: 'a', grace: '3s' } });
  for (const node of 'ab') await system.start(node);
  const urls = new Map([...'ab'].map((node) => [node, system.http(node)]));
  await using posts = new ContinuousPosts(urls);
  await posts.advance(100);
  await system.nats.kill();
  await system.until(async () => !(await fetch(`${urls.get('b')}/readyz?cluster`)).ok, 'node b has lost contact');
  await system.nats.start();
  // The home may have stored an event whose confirmation was lost.
  await posts.assertRecorded(await system.node('b').client(), { mayRepeat: true });
});

test('a single dispatcher stores every accepted event before it stops', async () => {
  await using system = await ProcessSystem.start({ ...settings, dataDirectory: 'data' });
  const urls = new Map<string, string>();
  await using posts = new ContinuousPosts(urls);
  const connect = () => urls.set('', system.logs('HTTP port open')[0]!.http as string);
  for (let restarts = 0; restarts < 5; restarts++) {
    connect();
    await posts.advance();
    system.dispatcher.signal('SIGTERM');
    await system.dispatcher.ended();
    urls.clear();
    assert.doesNotMatch(system.dispatcher.stderr, LOSS);
    await system.startDispatcher();
  }
  connect();
  await posts.assertRecorded(await system.client());
});
