// Two nodes have a direct link, but further connections to the direct address fail.
import assert from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import { Dispatcher } from '@trunkline/dispatcher';
import { silentLog, type Transport } from '@trunkline/proto/internal';
import { NodeSession } from '../../../dispatcher/dist/cluster/rpc/node-session.js';
import { configure } from '../support/memory-dispatcher.js';
import { SimProcess } from '../support/simulated-runtime.js';
import { noHandlers } from './dispatcher-process.js';
import { OutgoingLink } from './network.js';
import { limits } from './scenario.js';
import { addressOf, record, ScriptedCluster, SETTLED } from './scripted-cluster.js';

const NATS = 'tcp://127.0.0.1:7300';
const DIRECT = addressOf('a');
const NEVER = 1_000_000;

async function start(t: TestContext) {
  const system = new ScriptedCluster([{ code: 1, keep: 'last' }]);
  await system.start('a', {}, [NATS]);
  await system.start('b');
  system.provide(['a'], 1, (subscription) => void subscription.respond('x'));
  await system.wait(SETTLED);
  const { process, dispatcher } = system.nodes.get('b')!;
  /** The time that a new connection takes on each route, and where the direct address leads. */
  const paths = { direct: 1, nats: 1, target: DIRECT };
  const { redial } = OutgoingLink.prototype;
  t.mock.method(OutgoingLink.prototype, 'redial', function (this: OutgoingLink, pause: number) {
    redial.call(this, this.process === process ? paths[this.label === NATS ? 'nats' : 'direct'] : pause);
  });
  const { core } = dispatcher;
  const warn = t.mock.method(core.log, 'warn');
  const warnings = () => warn.mock.calls.filter((call) => /using NATS/.test(String(call.arguments[1]))).length;
  const wires = system.network.transport(process);
  const links: OutgoingLink[] = [];
  const transport: Transport = {
    listen: wires.listen,
    dial(address, events) {
      links.push(wires.dial(address === DIRECT ? paths.target : address, events) as OutgoingLink);
      return links.at(-1)!;
    },
  };
  const network = { core, transport, self: 'b', routeTo: () => dispatcher.cluster!.routeTo('a') };
  const open = async (wait: number) => {
    const session = new NodeSession(network, 'a', { onData() {}, onUnavailable: assert.ifError }, {});
    await system.wait(wait);
    return session;
  };
  return { system, paths, open, warnings, links };
}

const routeOf = ({ session }: NodeSession) => session?.link.label;

test('new sessions use NATS until the direct address works, while streams and open sessions stay direct', async (t) => {
  const { system, paths, open, warnings } = await start(t);
  const events = record(system.client('b').client.subscribe(1));
  const earlier = await open(1000);
  assert.ok(events.splice(0).includes('x'));
  paths.direct = NEVER;
  assert.equal(routeOf(await open(2500)), NATS);
  await system.wait(60_000);
  const later = await open(100);
  earlier.followRoute();
  assert.deepEqual([routeOf(later), routeOf(earlier), earlier.isCurrent], [NATS, DIRECT, true]);

  paths.direct = 1;
  await system.wait(20_000);
  later.followRoute();
  await system.wait(100);
  assert.deepEqual([routeOf(later), events, warnings()], [DIRECT, [], 1]);
});

test('a short failure of the direct address diverts new sessions only briefly', async (t) => {
  const { system, paths, open } = await start(t);
  paths.direct = NEVER;
  assert.equal(routeOf(await open(2500)), NATS);
  paths.direct = 1;
  await system.wait(4000);
  assert.equal(routeOf(await open(100)), DIRECT);
});

test('a direct address that always opens late does not end the fallback', async (t) => {
  const { system, paths, open } = await start(t);
  paths.direct = 2500;
  await open(2400);
  for (let count = 0; count < 20; count++) {
    await system.wait(1000);
    assert.equal(routeOf(await open(100)), NATS);
  }
});

test('sessions return to the direct address when NATS fails too', async (t) => {
  const { paths, open, links } = await start(t);
  paths.direct = NEVER;
  assert.equal(routeOf(await open(2500)), NATS);
  Object.assign(paths, { direct: 1, nats: NEVER });
  assert.equal(routeOf(await open(2500)), DIRECT);
  assert.equal(routeOf(await open(100)), DIRECT);
  assert.equal(links.filter(({ closed }) => !closed).length, 3);
});

test('a slow direct connection still opens while NATS is down', async (t) => {
  const { paths, open } = await start(t);
  Object.assign(paths, { direct: 3000, nats: NEVER });
  assert.equal(routeOf(await open(3500)), DIRECT);
});

test('sessions that give up early cause the fallback together', async (t) => {
  const { paths, open } = await start(t);
  paths.direct = NEVER;
  for (let count = 0; count < 3; count++) (await open(800)).close();
  assert.equal(routeOf(await open(100)), NATS);
});

for (const [kind, settings] of Object.entries({ open: {}, secured: { tokens: ['the-token-of-another-dispatcher'] } })) {
  test(`a session uses NATS if the address now leads to another ${kind} dispatcher`, async (t) => {
    const { system, paths, open, warnings } = await start(t);
    const process = new SimProcess(system.world, 'x', limits);
    paths.target = addressOf('x');
    await new Dispatcher({
      context: process.context,
      transport: system.network.transport(process),
      configuration: configure([{ code: 1 }], { listen: [paths.target], ...settings }),
      handlers: noHandlers,
      log: silentLog,
    }).start();
    assert.deepEqual([routeOf(await open(500)), warnings()], [NATS, 1]);
  });
}
