import { once } from 'node:events';
import type { TestContext } from 'node:test';
import { connect as connectProvider } from '@trunkline/publisher';
import { connect } from '@trunkline/subscriber';
import { InProcessDaemon, quiet } from './in-process-daemon.js';

/** Starts a dispatcher at which the group `slow` of 4001 runs one of seven jobs, and `hung` of 4002 has timed out. */
export async function startStalledWorkers(t: TestContext): Promise<InProcessDaemon> {
  const services = [
    { code: 4001, kind: 'queue', storage: 'memory', ackTimeout: '1h' },
    { code: 4002, kind: 'queue', storage: 'memory', ackTimeout: '200ms' },
  ];
  const local = await InProcessDaemon.start(t, services, { http: '127.0.0.1:0', drain: '100ms' });
  const [provider, client] = await Promise.all([connectProvider(local.address, quiet), connect(local.address, quiet)]);
  t.after(() => Promise.all([provider.close(), client.close()]));
  for (const { code } of services) await provider.publishMany(code, Array(7).fill({ body: 'job' }));
  await new Promise((started) => client.consume(4001, { group: 'slow' }, () => new Promise(started)));
  await new Promise((timedOut) =>
    client.consume(4002, { group: 'hung' }, ({ signal }) => new Promise(() => timedOut(once(signal, 'abort')))),
  );
  return local;
}
