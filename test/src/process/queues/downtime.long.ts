import { test } from 'node:test';
import { ReplicatedCluster } from '../../replication/replicated-cluster.js';
import { NatsServer } from '../../support/nats-server.js';
import { ProcessSystem } from '../../support/process-system.js';
import { requires } from '../../support/requirements.js';
import {
  checkOutcomes,
  failToBind,
  LATER,
  raiseLimits,
  runWithoutAmqp,
  settings,
  spanDeadlines,
  storeAndStop,
} from './downtime.js';

for (const signal of ['SIGTERM', 'SIGKILL'] as const) {
  const title = `deadlines follow their rules after ${signal}`;
  test(`${title} and a restart`, () => spanDeadlines(signal));

  test(`${title} and a start without AMQP`, () => spanDeadlines(signal, runWithoutAmqp));

  test(`${title} and starts that cannot bind a listener`, () =>
    spanDeadlines(signal, async (system) => {
      for (const listener of ['amqp', 'listen', 'http'] as const) await failToBind(system, listener);
    }));

  test(`${title} and a restart of a cluster's home`, requires('nats-server'), async () => {
    await using nats = await NatsServer.start();
    const cluster = { name: 'test', node: 'a', nats: [nats.url], home: 'a' };
    await using system = await ProcessSystem.start({ ...settings(), cluster });
    await storeAndStop(system, signal);
    raiseLimits(system);
    await system.startDispatcher(LATER);
    await checkOutcomes(system);
  });

  for (const hasAmqp of [true, false]) {
    test(
      `${title} and a takeover by a node ${hasAmqp ? 'with' : 'without'} AMQP`,
      requires('nats-server'),
      async () => {
        await using cluster = await ReplicatedCluster.create({ ...settings(), cluster: { home: ['a', 'b'] } });
        const [first, next] = [await cluster.start('a'), await cluster.start('b')];
        await cluster.roles({ a: 'home', b: 'standby' });
        await cluster.stop('b');
        await storeAndStop(first, signal);
        raiseLimits(next);
        if (!hasAmqp) await runWithoutAmqp(next);
        await next.startDispatcher(LATER);
        await cluster.roles({ b: 'home' });
        await checkOutcomes(next);
      },
    );
  }
}
