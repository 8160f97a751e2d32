import { mkdtempSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import { parseArgs } from 'node:util';
import { residentBytes } from './lib/machine.mjs';
import { ProcessGroup } from './lib/process-group.mjs';
import { freePort, runCleanly, scratch, Worker } from './lib/processes.mjs';
import { amount } from './lib/report.mjs';
import { median } from './lib/rounds.mjs';
import system from './queue-systems/trunkline.mjs';

const CHANNEL = 1;
const QUEUE = 4;
const SIZE = 100;
/** Number of subscriptions on each short-lived connection. */
const CHURN_SUBSCRIPTIONS = 50;
const MAX_GROWTH = 0.05;
const SAMPLE_MS = 1000;
/** V8 enlarges the young generation of the churning clients during their first two minutes. */
const WARM_MS = 120_000;

const usage = `npm run soak -- --minutes N
  Runs steady and short-lived clients on the TCP, WebSocket, HTTP and AMQP listeners, with two built-in sources. After
  a warm-up of 2 min, prints the traffic and the median resident memory of every process for each minute. Exits with 1
  if a kind of traffic stops, or if the memory in the last minute differs from the first by more than 5 %.`;

function readMinutes() {
  const { values } = parseArgs({ options: { minutes: { type: 'string' }, help: { type: 'boolean' } } });
  const minutes = Number(values.minutes ?? 10);
  if (values.help || !Number.isInteger(minutes) || minutes < 2) return undefined;
  return minutes;
}

async function main() {
  const minutes = readMinutes();
  if (minutes === undefined) {
    console.error(`${usage}\n  N is an integer of at least 2 (default: 10).`);
    return 2;
  }
  const [ws, http, amqp] = (await Promise.all([freePort(), freePort(), freePort()])).map((port) => `127.0.0.1:${port}`);
  const mocks = new Worker('mock-sources');
  const tcp = await freePort();
  const listen = [`tcp://127.0.0.1:${tcp}`, `ws://${ws}`];
  const settings = { listen, http, amqp: { address: amqp }, ...servicesFor(await mocks.call('listen')) };
  const dataDirectory = join(mkdtempSync(join(scratch(), 'soak-')), 'data');
  const processes = new ProcessGroup(system, await system.start({ ...settings, dataDirectory }, tcp));
  const adminToken = readFileSync(join(dataDirectory, 'admin-token'), 'utf8').trim();
  try {
    return await soak(processes, minutes, {
      ws: listen[1],
      http: `http://${http}`,
      amqp: `amqp://${amqp}`,
      adminToken,
    });
  } finally {
    await processes.close();
    await mocks.stop();
  }
}

/** @param mocks HOST:PORT of the mock sources. */
function servicesFor(mocks) {
  const params = { properties: { id: { type: 'integer' } }, required: ['id'] };
  const topics = { topic: '{id}', subscribe: { add: '{$topics}' }, unsubscribe: { remove: '{$topics}' } };
  return {
    sources: {
      api: { http: `http://${mocks}`, budget: '1000/1s', grace: '1s' },
      feed: { websocket: `ws://${mocks}`, sendEvery: '50ms', grace: '1s' },
    },
    services: [
      { code: CHANNEL, overflow: ['block', 'dropOldest'] },
      { code: 2, name: 'api', params, source: { name: 'api', path: '/items/{id}', every: '2s' } },
      { code: 3, name: 'feed', params, source: { name: 'feed', ...topics, messages: { topic: '/topic' } } },
      { code: QUEUE, kind: 'queue' },
    ],
  };
}

async function soak(processes, minutes, { ws, http, amqp, adminToken }) {
  const { url, server } = processes;
  const args = { system: 'trunkline', url, channels: [CHANNEL], stamps: false };
  const sender = processes.worker('sender');
  await sender.call('open', args);
  const pids = { daemon: server.pid, provider: sender.pid };
  const counters = {};
  for (const [name, address] of Object.entries({ TCP: url, WebSocket: ws })) {
    const [receiver, churn] = [processes.worker('receiver'), processes.worker('churn')];
    await receiver.call('open', { ...args, url: address });
    await churn.call('startChurn', { url: address, code: CHANNEL, count: CHURN_SUBSCRIPTIONS });
    Object.assign(pids, { [`${name} subscriber`]: receiver.pid, [`${name} churn`]: churn.pid });
    counters[`${name} deliveries`] = () => receiver.call('count');
    counters[`${name} subscriptions`] = () => churn.call('subscriptionCount');
  }
  await sender.call('ready');
  await sender.call('flood', { size: SIZE });
  // The memory of this process is not judged, because it mostly runs third-party clients.
  const mixed = processes.worker('mixed-traffic');
  for (const start of ['startHttp', 'startQueue', 'startAmqp'])
    await mixed.call(start, { url, http, amqp, adminToken, code: QUEUE });
  pids.sources = Number(readFileSync(`/proc/${server.pid}/task/${server.pid}/children`, 'utf8'));
  const totals = async () => {
    const counts = await mixed.call('totals');
    for (const [kind, read] of Object.entries(counters)) counts[kind] = await read();
    return counts;
  };

  await pause(WARM_MS);
  // Count the pages of program files once, because the kernel evicts and reloads them independently of the process.
  const files = Object.fromEntries(Object.entries(pids).map(([name, pid]) => [name, residentBytes(pid, 'RssFile')]));
  const perMinute = [];
  for (let minute = 1; minute <= minutes; minute++) {
    const before = await totals();
    perMinute.push(await sampleMinute(pids, files));
    const traffic = Object.entries(await totals()).map(([kind, count]) => [kind, count - before[kind]]);
    const sizes = Object.entries(perMinute.at(-1)).map(([name, bytes]) => `${name} ${mebibytes(bytes)}`);
    console.log(`minute ${minute}: MiB: ${sizes.join(' · ')}`);
    console.log(`    ${traffic.map(([kind, count]) => `${amount(count)} ${kind}`).join(' · ')}`);
    const [stalled] = traffic.find(([, count]) => count === 0) ?? [];
    if (stalled !== undefined) throw new Error(`there were no ${stalled} for a minute`);
  }
  return verdict(perMinute[0], perMinute.at(-1));
}

async function sampleMinute(pids, files) {
  const samples = Object.fromEntries(Object.keys(pids).map((name) => [name, []]));
  for (let left = 60_000 / SAMPLE_MS; left > 0; left--) {
    for (const [name, pid] of Object.entries(pids)) samples[name].push(residentBytes(pid, 'RssAnon') + files[name]);
    await pause(SAMPLE_MS);
  }
  return Object.fromEntries(Object.entries(samples).map(([name, bytes]) => [name, median(bytes)]));
}

function verdict(first, last) {
  let exit = 0;
  for (const [name, bytes] of Object.entries(first)) {
    const change = last[name] / bytes - 1;
    const ok = Math.abs(change) <= MAX_GROWTH;
    if (!ok) exit = 1;
    const percent = `${change >= 0 ? '+' : ''}${(100 * change).toFixed(1)} %`;
    console.log(`${name}: ${mebibytes(bytes)} → ${mebibytes(last[name])} MiB, ${percent} ${ok ? 'ok' : 'NOT OK'}`);
  }
  return exit;
}

function mebibytes(bytes) {
  return (bytes / 2 ** 20).toFixed(0);
}

await runCleanly(main);
