// Measures how responsive the web console is with many streams: `node bench/console.mjs`. Requires a build and
// Chromium. Prints the cost of the history, and the longest browser tasks while the page is idle, scrolled and sorted, in
// wall-clock time and in CPU time. CPU time is the better measure on a busy machine.
import { fork } from 'node:child_process';
import { once } from 'node:events';
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';
import { parseArgs } from 'node:util';
import { Daemon } from '@trunkline/dispatcher';
import { connect as connectProvider } from '@trunkline/publisher';
import { connect } from '@trunkline/subscriber';
import { ConsolePage } from '../test/dist/browser/console-page.js';
import { noteConsoleUrl } from '../test/dist/support/admin-token.js';
import { Browser } from '../test/dist/support/browser.js';

const LONG = 50;
const silent = { level: 'silent', debug() {}, info() {}, warn() {}, error() {} };
const options = {
  streams: { type: 'string', default: '100000' },
  changes: { type: 'string', default: '1000' },
  seconds: { type: 'string', default: '10' },
};

/** Runs the dispatcher in this child process. */
async function dispatcher(folder) {
  const file = join(folder, 'trunkline.json');
  const services = [{ code: 1001, name: 'quotes', probeAfter: '0s', limits: { maxStreams: 2_000_000 } }];
  // More services and queues than can have a history.
  for (let code = 2000; code < 2200; code++)
    services.push({ code }, { code: code + 1000, kind: 'queue', storage: 'memory' });
  await writeFile(file, JSON.stringify({ listen: ['tcp://127.0.0.1:0'], http: '127.0.0.1:0', services }));
  const daemon = await Daemon.start({ file, log: silent });
  process.send({ address: daemon.dispatcher.addresses[0], origin: daemon.httpAddress, link: daemon.consoleUrl });
  process.once('message', async () => process.send(await fillHistory(daemon.dispatcher.history)));
}

/** Fills the history to its limits, and returns the memory that this takes and the CPU time of one round of samples. */
async function fillHistory(history) {
  const before = process.memoryUsage().arrayBuffers;
  for (let code = 2000; code < 2200; code++) {
    history.services.pin(String(code));
    history.queues.pin(String(code + 1000));
  }
  const bytes = process.memoryUsage().arrayBuffers - before;
  const rounds = 100;
  const start = performance.eventLoopUtilization();
  for (let round = 0; round < rounds; round++) await history.sample();
  const { active } = performance.eventLoopUtilization(start);
  for (let ago = 3_600_000; ago > 0; ago -= 5000) {
    history.total.add(
      Date.now() - ago,
      Object.fromEntries(history.total.names.map((name) => [name, 1000 * Math.random()])),
    );
  }
  return { bytes, ms: active / rounds };
}

/**
 * Generates the load: opens `streams` streams, then makes `changes` changes per second, each a response or a
 * short-lived subscription.
 */
async function load(address, streams, changes) {
  const provider = await connectProvider(address, { name: 'feed', log: silent });
  const upstream = [];
  provider.provide(1001, (subscription) => void upstream.push(subscription));
  const client = await connect(address, { name: 'desks', log: silent });
  const subscribe = (n) => client.subscribe(1001, { params: { symbol: `S${n}`, desk: n % 100 } }, () => {});
  let last = 0;
  while (last < streams) {
    const some = Array.from({ length: Math.min(5000, streams - last) }, () => subscribe(++last));
    await Promise.all(some.map((subscription) => subscription.accepted()));
  }
  process.send({ ready: true });
  const shortLived = [];
  setInterval(() => {
    for (let left = changes / 20; left > 0; left--) {
      if (left % 10 === 0) {
        shortLived.push(subscribe(++last));
        if (shortLived.length > 100) void shortLived.shift().unsubscribe();
      } else upstream[Math.floor(Math.random() ** 3 * streams)].respond({ price: Math.random() });
    }
  }, 50);
}

const nextMessage = async (child) => (await once(child, 'message'))[0];

/** Traces the page while the script `act` runs, and prints the number and maximum duration of long tasks. */
async function watch(browser, page, what, seconds, act = '') {
  const events = await browser.trace(['toplevel', 'blink.user_timing'], async () => {
    await page.run(`{ performance.mark('console'); ${act}; 0 }`);
    await pause(seconds * 1000);
    await page.run('clearInterval(globalThis.acting)');
  });
  // The mark identifies the console's main thread. The trace also covers the renderers of the browser's own pages.
  const main = events.find(({ name }) => name === 'console');
  const tasks = events.filter(({ name, pid, tid }) => name.endsWith('RunTask') && pid === main.pid && tid === main.tid);
  const summaries = ['dur', 'tdur'].map((kind) => {
    const times = tasks.map((task) => (task[kind] ?? 0) / 1000);
    const long = times.filter((ms) => ms > LONG).length;
    return `${long} tasks over ${LONG} ms, longest ${times.reduce((a, b) => Math.max(a, b), 0).toFixed(0)} ms`;
  });
  console.log(`${what.padEnd(10)} wall clock: ${summaries[0]}; CPU: ${summaries[1]}`);
}

async function main() {
  const { values } = parseArgs({ options });
  const folder = await mkdtemp(join(tmpdir(), 'trunkline-'));
  const ends = [() => rm(folder, { recursive: true, force: true })];
  const start = (...args) => {
    const child = fork(fileURLToPath(import.meta.url), args);
    ends.unshift(async () => {
      child.kill('SIGKILL');
      await once(child, 'exit');
    });
    return child;
  };
  try {
    const server = start('dispatcher', folder);
    const { address, origin, link } = await nextMessage(server);
    noteConsoleUrl(link);
    await nextMessage(start('load', address, values.streams, values.changes));
    server.send({});
    const { bytes, ms } = await nextMessage(server);
    console.log(
      `history    ${(bytes / 2 ** 20).toFixed(1)} MiB; at most ${ms.toFixed(1)} ms every 5 s, ${(ms / 50).toFixed(2)} % of a core`,
    );
    const browser = await Browser.start({ after: (end) => void ends.unshift(end) });
    const page = await ConsolePage.open(browser, origin, '#/streams');
    await page.size(1280, 900);
    await page.shows(/Streams \d/);
    const seconds = Number(values.seconds);
    const scroller = `document.querySelector('.scroller')`;
    await watch(browser, page, 'watching', seconds);
    await watch(browser, page, 'scrolling', seconds, `acting = setInterval(() => ${scroller}.scrollBy(0, 90), 16)`);
    await watch(
      browser,
      page,
      'jumping',
      seconds,
      `acting = setInterval(() => ${scroller}.scrollTo(0, Math.random() * 2e6), 300)`,
    );
    const titles = `[...document.querySelectorAll('thead button')]`;
    await watch(
      browser,
      page,
      'sorting',
      seconds,
      `acting = setInterval(() => ${titles}.at(Math.random() * 9).click(), 1000)`,
    );
    await watch(browser, page, 'overview', seconds, `location.hash = '#/'`);
  } finally {
    for (const end of ends) await end();
  }
}

const [role, ...args] = process.argv.slice(2);
if (role === 'dispatcher') await dispatcher(args[0]);
else if (role === 'load') await load(args[0], Number(args[1]), Number(args[2]));
else await main();
