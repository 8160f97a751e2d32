import assert from 'node:assert/strict';
import { mkdirSync, readFileSync, renameSync, utimesSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { TestContext } from 'node:test';
import { freePort } from '../support/process-system.js';
import { until } from '../support/wait.js';
import { connectClient, figuresOf, observe, startSources } from './harness.js';
import { configureNginx, PATIENCE, startServer } from './servers.js';

/** Requests per second that nginx allows, and the budget of the source. */
const LIMIT = 100;
const EVERY_MS = 250;
/** The number of URLs that together want eight times the budget. */
const URLS = (8 * LIMIT * EVERY_MS) / 1000;

const range = (length: number): number[] => Array.from({ length }, (_, index) => index);

/** Prepares an nginx that serves JSON files with ETags behind `limit_req`. */
async function prepareNginx(t: TestContext, perSecond: number, burst: string) {
  const port = await freePort();
  const { folder, command } = configureNginx(
    t,
    `limit_req_zone $server_port zone=api:1m rate=${perSecond}r/s; limit_req_status 429;
    server { listen 127.0.0.1:${port}; root html; limit_req zone=api ${burst}; }`,
  );
  mkdirSync(join(folder, 'html'));
  const write = (id: number, text: string) => {
    writeFileSync(join(folder, 'next'), text);
    // The source does not trust the ETag of a file that has changed within the current second.
    const earlier = new Date(Date.now() - 60_000);
    utimesSync(join(folder, 'next'), earlier, earlier);
    renameSync(join(folder, 'next'), join(folder, 'html', `${id}.json`));
  };
  for (const id of range(URLS)) write(id, `{"id":${id}}`);
  let stop = async () => {};
  const start = async () => {
    ({ stop } = await startServer(t, port, command));
  };
  const count = (status: number) => readFileSync(join(folder, 'access.log'), 'utf8').split(`${status}\n`).length - 1;
  return { url: `http://127.0.0.1:${port}`, write, start, stop: () => stop(), count };
}

const service = {
  code: 1,
  params: { properties: { id: { type: 'integer' } }, required: ['id'] },
  source: { name: 'api', path: '/{id}.json', every: `${EVERY_MS}ms` },
};

/** Polls 50 URLs with a budget of twice the limit of nginx, which allows no burst. */
export async function overestimateNginx(t: TestContext, laterRequests: number): Promise<void> {
  const nginx = await prepareNginx(t, 5, '');
  await nginx.start();
  const { client } = await startSources(t, { api: { http: nginx.url, budget: '600/1m' } }, [service]);
  const began = performance.now();
  const streams = range(50).map((id) => observe(client, 1, { id }));
  await until(() => streams.every(({ texts }) => texts.length === 1), 'every stream has a value', 60_000);
  const total = () => nginx.count(200) + nginx.count(304) + nginx.count(429);
  const [first, rejected] = [total(), nginx.count(429)];
  t.diagnostic(`every stream had a value after ${Math.round(performance.now() - began)} ms and ${rejected} x 429`);
  await until(() => total() >= first + laterRequests, 'polling has lasted', 2 * PATIENCE);
  const later = `${nginx.count(429) - rejected} of ${total() - first} later requests got a 429`;
  t.diagnostic(later);
  assert.ok(nginx.count(429) - rejected < 0.02 * laterRequests, later);
}

/** Runs 1,000 subscribers on 10 URLs, then an outage, then eight times the budget for a number of requests. */
export async function pollNginx(t: TestContext, overloadRequests: number): Promise<void> {
  const nginx = await prepareNginx(t, LIMIT, `burst=${LIMIT / 5} nodelay`);
  await nginx.start();
  const { local, client } = await startSources(t, { api: { http: nginx.url, budget: `${LIMIT}/1s` } }, [service]);
  const clients = await Promise.all(range(100).map(() => connectClient(t, local.address)));
  const streams = clients.flatMap((each) => range(10).map((id) => observe(each, 1, { id })));
  const all = (holds: (seen: (typeof streams)[number]) => boolean, what: string) =>
    until(() => streams.every(holds), what, PATIENCE);
  await all(({ texts }) => texts.length === 1, 'all have the first value');
  await until(() => nginx.count(304) >= 20, 'nginx has answered with 304', PATIENCE);
  for (const id of range(10)) nginx.write(id, `{"id":${id},"changed":true}`);
  await all(({ texts }) => texts.length === 2, 'all have the change');
  assert.equal(nginx.count(200), 20);
  t.diagnostic(`${streams.length} subscribers on 10 URLs: 200 x ${nginx.count(200)}, 304 x ${nginx.count(304)}`);

  await nginx.stop();
  const refused = 'api: no response (ECONNREFUSED)';
  await all(({ state, reasons }) => state === 'stale' && reasons.at(-1) === refused, 'all are stale');
  await nginx.start();
  await all(({ state }) => state === 'live', 'all are live');
  t.diagnostic(`nginx stopped: all stale with "${refused}"; nginx started: all live`);

  const answered = () => nginx.count(200) + nginx.count(304);
  const target = answered() + overloadRequests;
  const more = range(URLS).map((id) => observe(client, 1, { id }));
  await until(() => more.every(({ texts }) => texts.length === 1), 'all URLs have a value', PATIENCE);
  await until(() => answered() >= target, 'the overload has lasted', PATIENCE);
  const [figures] = await figuresOf(client);
  t.diagnostic(`${URLS} URLs: ${answered()} answers, 429 x ${nginx.count(429)}, interval ${figures!.intervalMs} ms`);
  assert.equal(nginx.count(429), 0);
  assert.ok(more.some(({ reasons }) => reasons.some((reason) => reason.includes('demand exceeds the budget'))));
  assert.ok(streams.every(({ texts, end }) => texts.length === 2 && end === undefined));

  // Without the budget, this nginx does reject requests.
  const isLimited = async () => (await fetch(`${nginx.url}/0.json`, { method: 'HEAD' })).status === 429;
  await until(async () => (await Promise.all(range(50).map(isLimited))).includes(true), 'nginx answers 429', PATIENCE);
}
