// One process of the drill's application. It writes its ledger entries to standard output.
import { setMaxListeners } from 'node:events';
import { setTimeout as sleep } from 'node:timers/promises';
import { workloadsOf } from '../workloads/index.js';
import { App } from './app.js';
import { attempt, record, served } from './record.js';
import { PORTS, type Role, TOKEN } from './settings.js';

const VISITOR = { everyMs: 3000, stayMs: 18_000, patienceMs: 150_000 };

const app = new App(JSON.parse(process.argv[2]!));
const { role, dispatchers, isCluster } = app.settings;
const workloads = workloadsOf(app.settings.areas, app.settings.only);
const reading = workloads.filter(({ user }) => user !== undefined);

function recordPauses(): void {
  let previous = Date.now();
  setInterval(() => {
    const ms = Date.now() - previous - 100;
    previous = Date.now();
    if (ms > 200) record({ type: 'paused', workload: 'drill', id: role, ms });
  }, 100);
}

/** A visitor opens a table, which is the first workload, and one of the others. */
async function visit(number: number): Promise<void> {
  const name = `visitor-${number}`;
  const connecting = app.client(number % 2 === 0 ? 'tcp' : 'ws');
  if (!(await attempt('streams/connect', name, () => connecting))) return;
  const [client, stay] = [await connecting, new AbortController()];
  for (const index of [0, 1 + (number % (reading.length - 1))]) {
    reading[index]!.user!({ client, name, signal: stay.signal }, app);
  }
  await sleep(VISITOR.stayMs);
  // A visitor that left without service would hide a stream that never recovers.
  await served(stay.signal, VISITOR.patienceMs);
  stay.abort();
  await client.close();
}

const ROLES: Record<Role, () => Promise<unknown>> = {
  async clients() {
    recordPauses();
    const { signal } = new AbortController();
    setMaxListeners(0, signal);
    for (const each of workloads) await each.prepare?.(app);
    for (let index = 0; index < Math.max(2, dispatchers.length); index++) {
      const user = { client: await app.client(index === 1 ? 'ws' : 'tcp'), name: 'resident', signal };
      for (const each of reading) each.user!(user, app);
      if (index === 0) for (const each of workloads) await each.clients?.(user, app);
    }
    let visitors = 0;
    setInterval(() => visit(++visitors), VISITOR.everyMs);
  },
  async provider() {
    const provider = await app.publisher(isCluster);
    app.onStop.push(() => provider.stop());
    for (const each of workloads) each.provider?.(provider, app);
  },
  async bound() {
    const provider = await app.publisherSdk.bind(`tcp://*:${PORTS.bound}`, { token: TOKEN });
    app.onStop.push(() => provider.stop());
    for (const each of workloads) each.bound?.(provider);
  },
  worker: () => Promise.all(workloads.map((each) => each.worker?.(app))),
  crowd: () => Promise.all(workloads.map((each) => each.crowd?.(app))),
  upstream: () => Promise.all(workloads.map((each) => each.upstream?.(app))),
};

process.once('SIGTERM', () => Promise.all(app.onStop.map((stop) => stop())).then(() => process.exit(0)));
await ROLES[role]();
// With `--area`, a process may have no workload that keeps it running.
setInterval(() => {}, 60_000);
record({ type: 'started', workload: 'drill', id: role });
