import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { startCluster } from '../lib/cluster.mjs';
import { cpuOf } from '../lib/machine.mjs';
import { ProcessGroup } from '../lib/process-group.mjs';
import { freePort, scratch, startServer, Worker } from '../lib/processes.mjs';
import { interleave } from '../lib/rounds.mjs';
import queueSystem from '../queue-systems/trunkline.mjs';

const plainServer = fileURLToPath(new URL('../lib/plain-http-server.mjs', import.meta.url));
export const PLAIN = { name: 'plain', title: 'plain Node.js server' };
/** Number of requests in a pass, which is also the number of open pages for `push`. */
const USERS = 1000;
const PASSES = { warm: 10, measured: 4 };
const QUICK_PASSES = { warm: 3, measured: 2 };
const STREAM = { path: '/services/inbox/stream?params.user=USER', greeting: 'event: snapshot' };
const ECHO = 2;
const services = [
  { code: 1, name: 'inbox', push: true, params: { properties: { user: { type: 'string' } }, required: ['user'] } },
  { code: ECHO, name: 'echo' },
  { code: 21, name: 'orders', kind: 'queue' },
];
const limits = { sessionsPerSecond: 1_000_000 };

async function startPlain(port, echo) {
  const args = [plainServer, port, await echo.call('listen'), join(scratch(), `plain-${port}.journal`)];
  return startServer('plain', process.execPath, args.map(String), { port });
}

async function startDispatcher(port, echo) {
  const server = await queueSystem.start({ services, limits, http: `127.0.0.1:${port}` });
  await echo.call('provide', { url: server.url, code: ECHO });
  return server;
}

/** Starts two nodes, of which one stores the queue and the other has the HTTP port. */
function startNodes(port) {
  const start = ({ port: own, cluster }) => {
    const http = cluster.node === 'n0' ? undefined : `127.0.0.1:${port}`;
    return queueSystem.start({ services, limits, http, cluster: { ...cluster, home: 'n0' } }, own);
  };
  return startCluster(2, { direct: true, start });
}

export async function openWork(system, users, start = startDispatcher) {
  const port = await freePort();
  const echo = new Worker('echo');
  const server = await (system === PLAIN ? startPlain : start)(port, echo);
  const processes = new ProcessGroup(system, server);
  processes.adopt({ close: () => echo.stop() });
  const [poster, pages] = [processes.worker('http-poster'), processes.worker('sse-clients')];
  await poster.call('open', { port });
  return { port, users, poster, pages, pids: server.pids ?? [server.pid], close: () => processes.close() };
}

/** Each function makes one request per user. `pass` counts its calls on one setup, from 0. */
export const operations = {
  call: ({ poster, users }) => poster.call('single', { path: '/services/echo/request', users, body: '{"id":USER}' }),
  queue: ({ poster, users }) => poster.call('single', { path: '/queues/orders', users }),
  stream: ({ pages, port, users }, pass) =>
    pages.call('visit', { ...STREAM, port, first: (pass + 1) * users, count: users }),
  async push({ poster, pages, port, users }, pass) {
    if (pass === 0) await pages.call('open', { ...STREAM, port, count: users });
    await poster.call('single', { path: '/services/inbox/publish?params.user=USER', users });
    await pages.call('received', { total: (pass + 1) * users });
  },
};

/** Creates a scenario that compares the CPU time per request with that of a server that does only the unavoidable work. */
function scenario(name, title, operation, start) {
  return {
    name,
    title,
    systems: ['trunkline'],
    quick: [],
    async run(bench) {
      const { warm, measured } = bench.quick ? QUICK_PASSES : PASSES;
      const repeat = async (setup, first, count) => {
        for (let pass = first; pass < first + count; pass++) await operation(setup, pass);
      };
      const systems = [...bench.systems, PLAIN];
      const results = await interleave({ ...bench, systems }, (system) => openWork(system, USERS, start), {
        async measure(setup, round) {
          if (round === 0) await repeat(setup, 0, warm);
          const { seconds } = await cpuOf(setup.pids, () => repeat(setup, warm + round * measured, measured));
          return { cpuUs: (seconds * 1e6) / (measured * USERS) };
        },
      });
      return [{ name, title: `${title}, server CPU time`, unit: 'µs', value: 'cpuUs', better: 'less', results }];
    },
  };
}

export default [
  scenario('http-call', 'POST request, uncached', operations.call),
  scenario('http-publish', 'POST to a durable queue', operations.queue),
  scenario('http-stream', 'Opening and closing an event stream', operations.stream),
  scenario('http-push', 'POST of an event to one page', operations.push),
  {
    ...scenario('nodes-post', 'POST to a durable queue on another node', operations.queue, startNodes),
    group: 'nodes',
  },
];
