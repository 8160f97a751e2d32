// Local demo with a dispatcher, a rate-limited API as a source, two providers and their subscribers.
//
//   npm start                        run until Ctrl-C
//   npm start -- --seconds 10        stop after 10 seconds
//   npm start -- --config FILE       use another dispatcher configuration
//
// While the demo runs, try these commands in another terminal:
//
//   curl -N 'http://127.0.0.1:7480/services/weather/stream?params.city=Oslo'
//   npx trunkline sub 2001 --params '{"intervalMs":1000}' --filter 'key == "all"'
//   npx trunkline top
//
// The demo prints a link to the web console.

import { setMaxListeners } from 'node:events';
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';
import { parseArgs } from 'node:util';
import { connect } from '@trunkline/subscriber';
import { Children } from './children.mjs';
import { Screen } from './screen.mjs';
import { startSubscribers } from './subscribers.mjs';
import { startReaders, WeatherApi } from './weather.mjs';

const here = (path) => fileURLToPath(new URL(path, import.meta.url));

function readOptions() {
  const { values } = parseArgs({ options: { seconds: { type: 'string' }, config: { type: 'string' } } });
  const { seconds, config = here('../../config/demo.json') } = values;
  if (seconds !== undefined && !/^[1-9]\d{0,5}$/.test(seconds)) {
    throw new Error('--seconds must be a positive integer');
  }
  return { seconds: seconds === undefined ? undefined : Number(seconds), config };
}

/** Runs the demo until the time is up or `stop` is aborted. */
async function run({ seconds, config }, { folder, children, api }, stop) {
  const log = join(folder, 'dispatcher.log');
  const { address, http, consoleUrl } = await children.startDispatcher(config, log, { WEATHER_API: api.url });
  children.start('metrics provider', 'metrics-provider.mjs', [address]);
  children.start('log provider', 'log-provider.mjs', [address, folder]);

  const clients = [];
  const open = async (name) => {
    const client = await connect(address, { name: `demo ${name}`, signal: stop });
    clients.push(client);
    // Providers and subscribers start together, so waiting is expected. The screen shows each subscriber's state.
    client.on('waiting', () => {});
    return client;
  };
  const screen = new Screen(address, http, consoleUrl);
  const readers = new AbortController();
  stop.addEventListener('abort', () => readers.abort());
  try {
    if (http?.startsWith('http:')) await startReaders(http, readers.signal);
    const subscribers = await startSubscribers(open, log, (line) => screen.line(line));
    await show(screen, { subscribers, api, admin: await open('table') }, seconds, stop);
  } catch (error) {
    if (!stop.aborted) throw error;
  } finally {
    screen.close();
    readers.abort();
    await Promise.all(clients.map((client) => client.close()));
  }
}

/** Refreshes the screen until the time is up or `stop` is aborted. */
async function show(screen, { subscribers, api, admin }, seconds, stop) {
  /** Fetches a list from the admin API (service code 0). */
  const list = async (show) => (await admin.request(0, { params: { show }, timeoutMs: 5000 })).json().items;
  const state = async () => ({
    subscribers,
    streams: await list('streams'),
    summary: api.summary(await list('services')),
  });

  await Promise.all(subscribers.map(({ subscription }) => subscription.accepted(stop)));
  const end = performance.now() + (seconds ?? Number.POSITIVE_INFINITY) * 1000;
  while (performance.now() < end) {
    screen.show(await state());
    await pause(Math.max(0, Math.min(screen.period, end - performance.now())), undefined, { signal: stop });
  }
  screen.last(await state());
}

async function main() {
  const options = readOptions();
  const stop = new AbortController();
  // Every client and timer listens to this signal, which exceeds the default listener limit.
  setMaxListeners(0, stop.signal);
  for (const signal of ['SIGINT', 'SIGTERM']) process.on(signal, () => stop.abort());
  const folder = await mkdtemp(join(tmpdir(), 'trunkline-demo-'));
  // Stop the demo if the dispatcher exits or a provider fails.
  const children = new Children((reason) => stop.abort(new Error(reason)));
  const api = await WeatherApi.start();
  try {
    await run(options, { folder, children, api }, stop.signal);
    if (stop.signal.reason instanceof Error && stop.signal.reason.name === 'Error') throw stop.signal.reason;
  } finally {
    await children.stop();
    api.close();
    await rm(folder, { recursive: true, force: true });
  }
}

try {
  await main();
} catch (error) {
  console.error(`demo: ${error.message}`);
  process.exitCode = 1;
}
