// Checks that the adapter of one system works: `node bench/smoke.mjs GROUP SYSTEM`. The adapter runs for a
// moment in the same client processes that the scenarios use. `--list` prints all groups and systems.
import { AmqpSetup } from './lib/amqp-setup.mjs';
import { amqpSystemNames, loadAmqpSystem } from './lib/amqp-system.mjs';
import { PageSetup } from './lib/page-setup.mjs';
import { ProcessGroup } from './lib/process-group.mjs';
import { NotInstalledError, runCleanly } from './lib/processes.mjs';
import { PushSetup } from './lib/push-setup.mjs';
import { QueueSetup } from './lib/queue-setup.mjs';
import { badDaySystemNames, loadQueueSystem, queueSystemNames } from './lib/queue-system.mjs';
import { StreamSetup } from './lib/stream-setup.mjs';
import { loadSystem, systemNames } from './lib/system.mjs';
import { openWorkload, workloads } from './scenarios/bad-day.mjs';
import http, { openHttp, requestText, VALUE } from './scenarios/http.mjs';
import httpWork, { openWork, operations, PLAIN } from './scenarios/http-work.mjs';
import idle from './scenarios/idle.mjs';
import jobs, { openJobs } from './scenarios/jobs.mjs';
import pages from './scenarios/pages.mjs';
import push from './scenarios/push.mjs';
import queues from './scenarios/queues.mjs';
import sse from './scenarios/sse.mjs';
import { IDLE } from './systems/trunkline.mjs';

const SIZE = 100;
const WINDOW_MS = 200;
/** Windows to try before giving up. A busy machine can deliver nothing in one short window. */
const ATTEMPTS = 25;

async function expectMessages(operation, count) {
  for (let attempt = 0; attempt < ATTEMPTS; attempt++) {
    if ((await count()) > 0) {
      console.log(`ok: ${operation}`);
      return;
    }
  }
  throw new Error(`${operation}: no message arrived in ${ATTEMPTS} windows of ${WINDOW_MS} ms`);
}

async function withSetup(opening, action) {
  const setup = await opening;
  try {
    await action(setup);
  } finally {
    await setup.close();
  }
}

const isMeasuredIn = (scenarios, system) => scenarios.some(({ systems }) => systems.includes(system.name));

async function checkLive(system) {
  if (system.start !== undefined) await checkStreams(system);
  if (isMeasuredIn(idle, system)) await checkIdle(system);
  if (isMeasuredIn(sse, system)) await checkPages(system, 'sse', 'Server-Sent Events');
  if (isMeasuredIn(pages, system)) await checkPages(system, 'ws', 'WebSocket clients');
  if (isMeasuredIn(push, system)) await checkPush(system);
  if (isMeasuredIn(http, system)) await checkHttp(system);
  if (isMeasuredIn(httpWork, system)) await Promise.all([system, PLAIN].map(checkHttpWork));
}

/** Each operation throws if a request fails or an event is missing. */
function checkHttpWork(system) {
  return withSetup(openWork(system, 2), async (setup) => {
    for (const operation of Object.values(operations)) await operation(setup, 0);
  });
}

function checkHttp(system) {
  return withSetup(openHttp(system), ({ port, caller }) => {
    const load = { port, request: requestText({ path: VALUE }), connections: 2, ms: WINDOW_MS };
    return expectMessages('HTTP calls', () => caller.call('repeat', load));
  });
}

async function checkStreams(system) {
  const shape = { senders: 1, receivers: 1, size: SIZE };
  const window = { warmMs: 0, ms: WINDOW_MS };
  await withSetup(StreamSetup.open(system, shape), (setup) =>
    expectMessages('throughput', async () => (await setup.throughput(window)).rate),
  );
  if (system.worker !== undefined) return;
  await withSetup(StreamSetup.open(system, { ...shape, stamps: true }), (setup) =>
    expectMessages('latency', async () => (await setup.latency({ rate: 1000, ...window })).delivered),
  );
}

function checkPages(system, protocol, title) {
  return withSetup(PageSetup.open(system, protocol), async (setup) => {
    await setup.connect(3);
    await setup.deliver({ count: 5, size: SIZE, everyMs: 1 });
    console.log(`ok: ${title}`);
  });
}

function checkPush(system) {
  return withSetup(PushSetup.open(system, 3), async (setup) => {
    for (const mode of ['single', 'batch']) await setup.deliver(mode, 2);
    console.log('ok: pushed events');
  });
}

function checkIdle(system) {
  return ProcessGroup.with(system.name, async (processes) => {
    if (system.name === 'trunkline') await processes.provider({ codes: [IDLE] });
    const args = { system: system.name, url: processes.url, first: 0, count: 10, batchSize: 5 };
    await processes.worker('subscriber').call('subscribeIdle', args);
    console.log('ok: idle subscriptions');
  });
}

async function checkQueues(system) {
  if (isMeasuredIn(queues, system)) await checkMessages(system);
  if (isMeasuredIn(jobs, system)) await checkJobs(system);
}

function checkJobs(system) {
  return withSetup(openJobs(system), ({ application }) =>
    expectMessages('jobs', async () => (await application.call('measure', { concurrency: 2, ms: WINDOW_MS })).count),
  );
}

function checkMessages(system) {
  const shape = { size: SIZE, inFlight: 16, warmMs: 0, ms: WINDOW_MS };
  return withSetup(QueueSetup.open(system), async (setup) => {
    await expectMessages('publish', async () => (await setup.publish(shape)).count);
    await expectMessages('consume', async () => (await setup.groups({ groups: 2, ...shape })).count);
  });
}

function checkAmqp(system) {
  return AmqpSetup.with(system, async (setup) => {
    for (const kind of ['raw', 'amqplib']) {
      const shape = { kind, durable: true, size: SIZE, ms: WINDOW_MS };
      await expectMessages(`${kind} client`, async () => (await setup.endToEnd(shape)).count);
    }
  });
}

async function checkBadDay(system) {
  for (const workload of workloads.filter(({ systems }) => systems.includes(system.name))) {
    await withSetup(openWorkload(workload, system), (setup) => setup.measure(workload.loads.smoke));
    console.log(`ok: ${workload.title}`);
  }
}

const groups = new Map([
  ['live', { names: systemNames, load: loadSystem, check: checkLive }],
  ['queues', { names: queueSystemNames, load: loadQueueSystem, check: checkQueues }],
  ['amqp', { names: amqpSystemNames, load: loadAmqpSystem, check: checkAmqp }],
  ['bad-day', { names: badDaySystemNames, load: loadQueueSystem, check: checkBadDay }],
]);

await runCleanly(async () => {
  const [groupName, name] = process.argv.slice(2);
  if (groupName === '--list') {
    for (const [each, { names }] of groups) for (const system of names) console.log(`${each} ${system}`);
    return 0;
  }
  const group = groups.get(groupName);
  if (!group?.names.includes(name)) {
    console.error('Usage: node bench/smoke.mjs live|queues|amqp|bad-day SYSTEM (--list prints the systems)');
    return 2;
  }
  const system = await group.load(name);
  try {
    console.log(`${system.title} ${system.version()}`);
  } catch (error) {
    if (!(error instanceof NotInstalledError)) throw error;
    console.error(`${system.title}: ${error.message}`);
    return 1;
  }
  await group.check(system);
  return 0;
});
