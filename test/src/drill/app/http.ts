// Plain HTTP clients with keep-alive. Behind a load balancer, they never retry. Without one, they imitate its health
// checks and retries.
import { randomInt } from 'node:crypto';
import { once } from 'node:events';
import { type IncomingMessage, request } from 'node:http';
import { request as secureRequest } from 'node:https';
import { text } from 'node:stream/consumers';
import { setTimeout as sleep } from 'node:timers/promises';
import { type ConnectionOptions, createSecureContext, type TLSSocket } from 'node:tls';
import { createParser } from 'eventsource-parser';
import type { App } from './app.js';
import type { Reader } from './record.js';
import { BASE_PATH, PORTS } from './settings.js';

/** The silence after which the page in http.md reopens its event stream. */
export const WATCHDOG_MS = 15_000;
/** A client waits a little longer than the `timeout` of its URL. */
const limitOf = (path: string) => (Number(/timeout=(\d+)s/.exec(path)?.[1] ?? 10) + 2) * 1000;

/** Shared, because clients that give up need a new connection for every request. */
const tls = { secureContext: createSecureContext() };
/**
 * The crowd opens about 80 connections per second. It resumes one session of TLS 1.2, which needs no key exchange,
 * because the handshakes of TLS 1.3 would take more than half a core from the dispatchers.
 */
const crowdTls: ConnectionOptions = { secureContext: createSecureContext({ maxVersion: 'TLSv1.2' }) };

const DOWN = 2;
/** The health of each dispatcher, from 0 (ready and in the cluster) to `DOWN`. */
const health = new Map<string, number>();

interface Content {
  readonly body?: unknown;
  readonly key?: string | undefined;
  readonly method?: string;
}

async function send(app: App, host: string, path: string, timeout: number, content: Content = {}) {
  const { body, key, method = body === undefined ? 'GET' : 'POST' } = content;
  const headers = {
    authorization: `Bearer ${app.token()}`,
    ...(path.includes('/stream') ? { accept: 'text/event-stream' } : { 'content-type': 'application/json' }),
    ...(key && { 'idempotency-key': key }),
  };
  const options = { host, headers, timeout, method };
  const isCrowd = app.settings.role === 'crowd';
  const call = app.settings.balancer
    ? secureRequest({ ...options, ...(isCrowd ? crowdTls : tls), port: PORTS.https, path: BASE_PATH + path })
    : request({ ...options, port: PORTS.http, path: app.settings.isCluster ? BASE_PATH + path : path });
  call.on('timeout', () => call.destroy(new Error('no answer'))).on('error', () => {});
  call.end(JSON.stringify(body));
  const response = (await once(call, 'response'))[0] as IncomingMessage;
  // The agent forgets its own copy of the session whenever a client gives up.
  if (isCrowd) crowdTls.session ??= (response.socket as TLSSocket).getSession();
  return response;
}

async function checkHealth(app: App, host: string): Promise<never> {
  health.set(host, 0);
  for (; ; await sleep(1000)) {
    const response = await send(app, host, '/readyz?cluster', 2000).catch(() => undefined);
    health.set(host, response === undefined ? DOWN : Number(response.resume().statusCode !== 200));
  }
}

function balance(app: App, path: string, hosts = app.settings.dispatchers): string[] {
  if (app.settings.balancer) return [app.settings.balancer];
  for (const host of hosts) if (!health.has(host)) void checkHealth(app, host);
  return app.rotation(path.split('?')[0]!, hosts).sort((a, b) => health.get(a)! - health.get(b)!);
}

/** Returns any dispatcher that answers its health check, even with an error. Without one, all are candidates. */
export function randomHost(hosts: readonly string[]): string {
  const answering = hosts.filter((host) => health.get(host) !== DOWN);
  const candidates = answering.length > 0 ? answering : hosts;
  return candidates[randomInt(candidates.length)]!;
}

interface CallOptions {
  readonly hosts?: readonly string[];
  /** The silence after which the client closes the connection. By default, it outlasts the `timeout` of the URL. */
  readonly patienceMs?: number;
  /** Returns the `Idempotency-Key` of an attempt. */
  key?(): string;
  /** Runs after each attempt that has failed. */
  onFailure?(): void;
  /** Whether to try the next dispatcher after a failure. Default: after a failed connection or status 503. */
  mayRetry?(failure: string): boolean;
}

/** Makes a call, and tries each further dispatcher at most once. */
export async function call(app: App, path: string, body?: unknown, options: CallOptions = {}) {
  const { hosts, patienceMs = limitOf(path), onFailure, mayRetry, key } = options;
  const failures: string[] = [];
  for (const host of balance(app, path, hosts)) {
    let isUnavailable = true;
    try {
      const response = await send(app, host, path, patienceMs, { body, key: key?.() });
      const answer = await text(response);
      if (response.statusCode! < 300) return { headers: response.headers, body: JSON.parse(answer) as unknown };
      failures.push(`${host} ${response.statusCode} ${answer.trim().replaceAll('\n', ' ')}`);
      isUnavailable = response.statusCode === 503;
    } catch (error) {
      failures.push(`${host} ${error}`);
    }
    onFailure?.();
    if (!(mayRetry?.(failures.at(-1)!) ?? isUnavailable)) break;
  }
  throw new Error(failures.join('\n'));
}

/** @throws Error unless HEAD is answered with status 200. */
export async function head(app: App, path: string, hosts: readonly string[]): Promise<void> {
  const { statusCode } = (
    await send(app, balance(app, path, hosts)[0]!, path, limitOf(path), { method: 'HEAD' })
  ).resume();
  if (statusCode !== 200) throw new Error(`status ${statusCode}`);
}

/** Reads an event stream, and resumes it after every failure, like the page in http.md. */
export async function readEvents(
  app: App,
  path: string,
  reader: Pick<Reader, 'received' | 'status' | 'gap'>,
  signal: AbortSignal,
  { host, watchdogMs = WATCHDOG_MS }: { host?: string | undefined; watchdogMs?: number } = {},
) {
  let after = '';
  const parser = createParser({
    onEvent({ id, event, data }) {
      after = id || after;
      const value = JSON.parse(data);
      if (event === undefined) reader.received(value);
      else if (event === 'status') reader.status(value.state, value.reason);
      else if (event === 'gap') reader.gap(value);
    },
  });
  for (; !signal.aborted; await sleep(500)) {
    try {
      const response = await send(
        app,
        host ?? balance(app, path)[0]!,
        `${path}&heartbeat=5s&after=${after}`,
        watchdogMs,
      );
      for await (const part of response.setEncoding('utf8')) {
        if (signal.aborted) return;
        parser.feed(part);
      }
      reader.status('disconnected', `status ${response.statusCode}`);
    } catch (error) {
      reader.status('disconnected', String(error));
    }
    parser.reset();
  }
}
