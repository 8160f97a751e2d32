import type { TestContext } from 'node:test';
import { connect as connectProvider } from '@trunkline/publisher';
import { type Client, connect } from '@trunkline/subscriber';
import { InProcessDaemon, quiet } from './in-process-daemon.js';

const hostile = '<img src=x onerror="faults.push(1)">';
const long = 'n'.repeat(128);
export const services = [
  { code: 1001, name: 'quotes', keep: 'last', probeAfter: '300ms', probeMisses: 1 },
  { code: 1002, name: hostile },
  { code: '1003-1099', name: long },
  { code: 4001, name: 'jobs', kind: 'queue', storage: 'memory' },
];

/** Starts a dispatcher with data for every console page, and keeps changing that data until the test ends. */
export async function startConsoleDaemon(t: TestContext) {
  // Hooks run in the order of their registration, and the timers must stop before their clients close.
  const timers = new Set<NodeJS.Timeout>();
  t.after(() => {
    for (const timer of timers) clearInterval(timer);
  });
  const local = await InProcessDaemon.start(t, services, { http: '127.0.0.1:0' });
  const open = async (name: string) => {
    const client = await connect(local.address, { ...quiet, name });
    client.on('waiting', () => {});
    client.on('error', () => {});
    t.after(() => client.close());
    return client;
  };
  const provider = await connectProvider(local.address, { ...quiet, name: 'feed' });
  t.after(() => provider.close());
  let price = 0;
  provider.provide(1001, (subscription) => {
    const respond = () =>
      subscription.respond({ price: ++price, text: hostile, deep: { list: [1, 2] } }, { key: 'ACME' });
    respond();
    const timer = setInterval(respond, 50);
    timers.add(timer);
    return () => clearInterval(timer);
  });
  const watcher = await open('watcher');
  const named = await open(hostile);
  const params = { symbol: 'ACME' };
  await watcher.subscribe(1001, { params }, () => {}).accepted();
  await named.subscribe(1001, { params, filter: 'key == "ACME"' }, () => {}).accepted();
  for (let userId = 0; userId < 30; userId++) watcher.subscribe(1001, { params: { symbol: 'B', userId } }, () => {});
  watcher.subscribe(1002, { params: { text: hostile } }, () => {});
  for (let n = 0; n < 30; n++) await provider.publish(4001, { n, text: hostile });
  const group = named.consume(4001, { group: 'workers' }, () => {});
  await group.accepted();
  await open('s'.repeat(300));
  timers.add(storm(await open('storm')));
  return { local, provider, open, group, origin: local.dispatcher.httpAddress! };
}

/** Continuously opens and closes subscriptions. */
function storm(client: Client): NodeJS.Timeout {
  let round = 0;
  return setInterval(() => {
    const subscription = client.subscribe(1001, { params: { storm: ++round } }, () => {});
    setTimeout(() => void subscription.unsubscribe(), 200);
  }, 20);
}
