import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { chmodSync, mkdirSync, readFileSync, renameSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { TestContext } from 'node:test';
import { temporaryFolder } from '../support/cli-daemon.js';
import { freePort } from '../support/process-system.js';
import { findPrograms, SERVER_PATH } from '../support/requirements.js';
import { until } from '../support/wait.js';
import { connectClient, figuresOf, observe, startSources } from './harness.js';

/** Requests per second that nginx allows, and the budget of the source. */
const LIMIT = 100;
const EVERY_MS = 250;
/** The number of URLs that together want eight times the budget. */
const URLS = (8 * LIMIT * EVERY_MS) / 1000;
const PATIENCE = 180_000;

const range = (length: number): number[] => Array.from({ length }, (_, index) => index);

/** Prepares an nginx that serves JSON files with ETags behind `limit_req`. */
async function prepareNginx(t: TestContext) {
  const folder = temporaryFolder(t);
  const port = await freePort();
  // The worker processes of nginx run as an unprivileged user.
  chmodSync(folder, 0o755);
  mkdirSync(join(folder, 'html'));
  const write = (id: number, text: string) => {
    writeFileSync(join(folder, 'next'), text);
    renameSync(join(folder, 'next'), join(folder, 'html', `${id}.json`));
  };
  for (const id of range(URLS)) write(id, `{"id":${id}}`);
  const temporary = ['client_body', 'proxy', 'fastcgi', 'uwsgi', 'scgi'].map((name) => `${name}_temp_path ${name};`);
  writeFileSync(
    join(folder, 'nginx.conf'),
    `daemon off; pid nginx.pid; error_log stderr; events {}
    http {
      ${temporary.join(' ')} log_format short $status; access_log access.log short;
      limit_req_zone $server_port zone=api:1m rate=${LIMIT}r/s; limit_req_status 429;
      server { listen 127.0.0.1:${port}; root html; limit_req zone=api burst=${LIMIT / 5} nodelay; }
    }`,
  );
  let stop = async () => {};
  t.after(() => stop());
  const url = `http://127.0.0.1:${port}`;
  const start = async () => {
    const args = ['-p', folder, '-e', 'stderr', '-c', 'nginx.conf'];
    const child = spawn(findPrograms('nginx', SERVER_PATH)[0]!, args, { stdio: 'ignore' });
    const closed = once(child, 'close');
    stop = async () => void (child.kill('SIGTERM') && (await closed));
    await until(() => fetch(url, { method: 'HEAD' }).then(Boolean, () => false), 'nginx listens');
  };
  const count = (status: number) => readFileSync(join(folder, 'access.log'), 'utf8').split(`${status}\n`).length - 1;
  return { url, write, start, stop: () => stop(), count };
}

/** Runs 1,000 subscribers on 10 URLs, then an outage, then eight times the budget for a number of requests. */
export async function pollNginx(t: TestContext, overloadRequests: number): Promise<void> {
  const nginx = await prepareNginx(t);
  await nginx.start();
  const { local, client } = await startSources(t, { api: { http: nginx.url, budget: `${LIMIT}/1s` } }, [
    {
      code: 1,
      params: { properties: { id: { type: 'integer' } }, required: ['id'] },
      source: { name: 'api', path: '/{id}.json', every: `${EVERY_MS}ms` },
    },
  ]);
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
