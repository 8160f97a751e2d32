// The resend of a call whose run has ended gets that run's outcome (PROTOCOL.md §32.2).
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Provider } from '@trunkline/publisher/core';
import { Client } from '@trunkline/subscriber/core';
import { relayTo } from '../../support/memory-relays.js';
import { CENTRE, CODE, EDGE, standalone } from '../../support/topologies.js';

const SERVICES = { declared: { serves: 'calls', deadline: '40s' }, undeclared: {} };
const silent = () => new Promise<void>(() => {});

const call = (client: Client, options: Parameters<Client['request']>[1] = {}): Promise<string> =>
  client.request(CODE, { timeoutMs: 600_000, ...options }).then(
    (message) => message.text(),
    ({ message }) => message,
  );

async function setUp(service: object, caller = CENTRE, broken = caller) {
  const { system, provide, advance } = await standalone(service);
  const runs = await provide(silent);
  if (caller === EDGE) await system.start(EDGE, [{ code: CODE, providers: [relayTo(CENTRE)] }]);
  const client = new Client(system.dial(caller));
  await advance(100);
  const link = system.network.links(broken).at(-1)!;
  const reconnect = async (downtime = 1000) => {
    link.cut();
    await advance(downtime);
    system.network.restore(broken);
    await advance(12_000);
  };
  return { runs, client, advance, link, reconnect };
}

const ROUTES = [
  ['its link', CENTRE, CENTRE],
  ['its link to an edge', EDGE, EDGE],
  ["the edge's link", EDGE, CENTRE],
] as const;

for (const [kind, service] of Object.entries(SERVICES)) {
  for (const [where, caller, broken] of ROUTES) {
    for (const execution of [undefined, 'key']) {
      const subject = `a${execution ? ' keyed' : ''} call of the ${kind} service`;

      test(`${subject} runs once if its answer is lost on ${where}`, async () => {
        const { runs, client, advance, link, reconnect } = await setUp(service, caller, broken);
        const answer = call(client, { execution });
        await advance(100);
        link.dropping = link.peer!.dropping = true;
        runs[0]!.respond('first', { final: true });
        await advance(100);
        await reconnect();
        assert.equal(runs.length, 1);
        assert.equal(await answer, 'first');
      });

      test(`${subject} runs once if it ends while ${where} is down`, async () => {
        const { runs, client, advance, link, reconnect } = await setUp(service, caller, broken);
        const answer = call(client, { execution });
        await advance(100);
        link.cut();
        await advance(3000);
        runs[0]!.refuse('REFUSED', 'no such order');
        await reconnect();
        assert.equal(runs.length, 1);
        assert.match(await answer, /no such order/);
      });
    }
  }
}

test('an equal call that the dispatcher has not seen gets no earlier outcome', async () => {
  const { runs, client, advance, link, reconnect } = await setUp(SERVICES.declared);
  void call(client);
  await advance(100);
  runs[0]!.respond('first', { final: true });
  await advance(100);
  link.dropping = link.peer!.dropping = true;
  const answer = call(client);
  await advance(100);
  await reconnect();
  runs[1]!.respond('second', { final: true });
  await advance(100);
  assert.equal(await answer, 'second');
});

for (const [limit, calls, bytes, downtime, repeats] of [
  ['within its limits', 1000, 10, 280_000, 0],
  ["beyond a session's newest 1,000", 1005, 10, 1000, 5],
  ['beyond 256 KiB', 1, 256 * 1024, 1000, 1],
  ['beyond 5 minutes', 1, 10, 302_000, 1],
] as const) {
  test(`a lost answer ${limit} ${repeats > 0 ? 'runs again' : 'is kept'}`, async () => {
    const { runs, client, advance, link, reconnect } = await setUp({ ...SERVICES.declared, concurrency: 2000 });
    for (let id = 0; id < calls; id++) void call(client, { params: { id } });
    await advance(100);
    link.dropping = link.peer!.dropping = true;
    for (const run of runs) run.respond('x'.repeat(bytes), { final: true });
    await advance(100);
    await reconnect(downtime);
    assert.equal(runs.length, calls + repeats);
  });
}

test('a stopping provider waits for the run of a caller that is reconnecting', async () => {
  const { system, advance } = await standalone({});
  const provider = new Provider();
  const runs: ((answer: string) => void)[] = [];
  provider.provideCall(CODE, () => new Promise((resolve) => runs.push(resolve)));
  provider.attach(system.dial(CENTRE));
  await advance(100);
  const answer = call(new Client(system.dial(CENTRE)));
  await advance(100);
  system.network.links(CENTRE).at(-1)!.cut();
  void provider.stop();
  await advance(3000);
  runs[0]!('paid');
  system.network.restore(CENTRE);
  await advance(12_000);
  assert.deepEqual([await answer, runs.length], ['paid', 1]);
});
