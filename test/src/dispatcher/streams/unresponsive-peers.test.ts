import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { Connection } from '@trunkline/proto';
import { Provider } from '@trunkline/publisher/core';
import { Client } from '@trunkline/subscriber/core';
import { ClusterSimulation } from '../../sim/cluster.js';
import type { MemoryLink } from '../../support/memory-link.js';
import { relayTo } from '../../support/memory-relays.js';
import { CENTRE, CODE, EDGE, observe, standalone, topologies, topologyOf } from '../../support/topologies.js';

const GROUP = { return: 'group', group: 'workers' } as const;

/** Holds back what a client sends, until the returned function is called. */
function silence(connection: Connection): () => void {
  const { link } = connection.session!;
  const { send } = link;
  const held: Uint8Array[] = [];
  link.send = (batch) => void held.push(batch.slice());
  return () => {
    link.send = send;
    for (const batch of held) link.send(batch);
  };
}

for (const nodes of ['aa', 'ab', 'ba', 'bc']) {
  test(`a silent group member at node ${nodes[0]} gets no share beside a responsive one at ${nodes[1]}`, async () => {
    const cluster = new ClusterSimulation(1, {
      requests: 1,
      nodeLimits: { patience: 60_000 },
      services: [{ code: CODE }],
    });
    await cluster.converge();
    const advance = async (ms: number) => void (await cluster.world.until(ms, 10, () => false));
    const dial = () => cluster.dial('a');
    const requests = await topologyOf(dial, dial, advance).provide();
    const members = [...nodes].map((node) => {
      const connection = cluster.dial(node);
      const member = { connection, count: 0 };
      new Client(connection).subscribe(CODE, GROUP, () => void member.count++);
      return member;
    });
    const send = async () => {
      for (let index = 0; index < 20; index++) {
        requests[0]!.respond(index);
        await advance(10);
      }
      await advance(100);
    };
    await advance(1000);
    const [first, second] = [members[0]!, members[1]!];
    const resumeFirst = silence(first.connection);
    await advance(7000);
    await send();
    assert.equal(second.count, 20);
    const resumeSecond = silence(second.connection);
    await advance(7000);
    await send();
    resumeFirst();
    resumeSecond();
    await advance(1000);
    assert.equal(first.count + second.count, 40, 'without a responsive member, each response waits for one');
    first.count = 0;
    await send();
    assert.ok(first.count > 0, 'a member that recovers gets its share again');
  });
}

async function relayedTable(options: object) {
  const { system, ...centre } = await standalone(options);
  await system.start(EDGE, [{ code: CODE, keep: 'lastPerKey', providers: [relayTo(CENTRE)] }]);
  return { ...centre, client: () => new Client(system.dial(EDGE)) };
}

for (const [where, start] of new Map(topologies).set('through a relay', relayedTable)) {
  test(`a merged table gives the reason of the stale provider that it waits for ${where}`, async () => {
    const { provide, client, advance } = await start({ keep: 'lastPerKey', sendHandler: 'all' });
    await provide((request) => {
      request.respond(1, { key: 'a' });
      request.loaded();
    });
    const requests = await provide((request) => void request.stale('down'));
    const first = client().table(CODE);
    const seen = observe(client().subscribe(CODE));
    await advance(5000);
    const second = client().table(CODE);
    await advance(1000);
    for (const { status, reason } of [first, second]) assert.match(`${status} ${reason}`, /^loading down$/);
    assert.equal(
      seen.findLast((line) => line !== '1'),
      'stale: down',
    );
    requests[0]!.stale('still down');
    await advance(1000);
    assert.match(first.reason, /still down$/);
    requests[0]!.respond(2, { key: 'b' });
    requests[0]!.loaded();
    await advance(1000);
    assert.deepEqual([first.status, second.status, first.size], ['live', 'live', 2]);
  });
}

const BOUND = 'tcp://127.0.0.1:7501';

test('a bound provider first ends the session that a dispatcher replaces, and no other, even at maxSessions', async () => {
  const { system, client, advance } = await standalone({ providers: [BOUND] });
  await system.start(EDGE, [{ code: CODE, providers: [BOUND] }]);
  const provider = new Provider();
  await system.network.listen(BOUND, provider.host(system.runtime.context(), { maxSessions: 2 }));
  const steps: string[] = [];
  provider.provide(CODE, ({ params }) => {
    steps.push(`start ${params}`);
    return () => void steps.push(`cleanup ${params}`);
  });
  client().subscribe(CODE, { params: 1 });
  new Client(system.dial(EDGE)).subscribe(CODE, { params: 2 });
  await advance(5000);
  steps.length = 0;
  const link = [...system.dispatchers.get(CENTRE)!.statics.all()][0]!.session!.link as MemoryLink;
  // The provider does not learn of the reset.
  Object.assign(link.peer!, { events: { onBatch() {}, onDown() {} } });
  link.cut();
  await advance(10);
  system.network.restore(BOUND);
  await advance(2000);
  assert.deepEqual(steps, ['cleanup 1', 'start 1']);
  await system.reload(CENTRE, [{ code: CODE }]);
  assert.doesNotMatch(system.warnings.join(), /permanently/, 'removing a provider is no failure');
});
