// Runs the files of examples/sources against mocks. Only the scheme and host of each URL differ from the shipped text.
import assert from 'node:assert/strict';
import { copyFileSync, cpSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs';
import { createServer, type IncomingHttpHeaders, type IncomingMessage, type ServerResponse } from 'node:http';
import { createServer as createSecureServer } from 'node:https';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import type { TestContext } from 'node:test';
import { isDeepStrictEqual } from 'node:util';
import { checkFiles, formatChecks } from '@trunkline/dispatcher/internal';
import { type WebSocket, WebSocketServer } from 'ws';
import { answer500, type Outage, pollingOften, withOutage } from '../../docs/failing-system.js';
import { temporaryFolder } from '../../support/cli-daemon.js';
import { repository } from '../../support/command.js';
import { InProcessDaemon } from '../../support/in-process-daemon.js';
import { until } from '../../support/wait.js';
import { connectClient, type Observed, observe, tableOf } from '../harness.js';

export const CATALOGUE = join(repository, 'examples/sources');
const PATIENCE = 60_000;
const tls = (name: string) => join(repository, 'test/fixtures/tls', name);

/** The value that the tests give to the placeholder with this name. */
export const secret = (name: string): string => name.toLowerCase().replaceAll('_', '-');

export interface Call {
  readonly method: string;
  readonly path: string;
  readonly query: Record<string, string>;
  readonly headers: IncomingHttpHeaders;
  readonly body: string;
  readonly origin: string;
  readonly response: ServerResponse;
}

export interface Peer {
  readonly socket: WebSocket;
  readonly url: string;
  send(...messages: unknown[]): void;
  /** Sets the handler of the JSON messages from the source. */
  on<Message>(handler: (message: Message) => void): void;
}

/** The vendor's side of an entry, and what subscribers must see. A mock rejects a wrong request by throwing. */
export interface Vendor {
  readonly isSecure?: boolean;
  /** Returns the JSON body, or undefined if it has used `response`. */
  http?(call: Call): unknown;
  feed?(peer: Peer): void;
  check(watch: (service: string, params?: object) => Observed): Promise<unknown>;
}

/** Waits until a part of a stream has a value, and shows the difference if that does not happen. */
async function becomes(seen: Observed, read: () => unknown, expected: unknown): Promise<void> {
  await until(() => isDeepStrictEqual(read(), expected), 'the value has arrived', PATIENCE).catch(() =>
    assert.deepEqual({ value: read(), reasons: seen.reasons, end: seen.end }, { value: expected }),
  );
}

export const receives = (seen: Observed, ...bodies: unknown[]) =>
  becomes(seen, () => seen.texts.map((body) => JSON.parse(body)), bodies);

export const holds = (seen: Observed, table: Record<string, unknown>) =>
  becomes(
    seen,
    () => Object.fromEntries(Object.entries(tableOf(seen)).map(([key, body]) => [key, JSON.parse(body)])),
    table,
  );

/** Waits until the stream has been stale, or has ended, with a text. */
export const reports = (seen: Observed, part: string) =>
  becomes(seen, () => [...seen.reasons, seen.end].some((reason) => reason?.includes(part)), true);

export const eventually = (condition: () => boolean, what: string) => until(condition, what, PATIENCE);

/** Resolves with the mock's port, and with a promise that rejects if the mock has rejected a request. */
async function startMock(t: TestContext, vendor: Vendor, outage?: Outage) {
  let reject = (_error: unknown) => {};
  const failure = new Promise((_, fail) => {
    reject = fail;
  });
  const answer = async (request: IncomingMessage, response: ServerResponse) => {
    const { method = '', headers } = request;
    const { pathname: path, searchParams, origin } = new URL(request.url!, `http://${headers.host}`);
    const query = Object.fromEntries(searchParams);
    const value = vendor.http!({ method, path, query, headers, origin, response, body: await text(request) });
    if (value !== undefined) response.setHeader('content-type', 'application/json').end(JSON.stringify(value));
  };
  const server = vendor.isSecure
    ? createSecureServer({ cert: readFileSync(tls('one.pem')), key: readFileSync(tls('one.key')) })
    : createServer();
  server.on('request', (request, response) =>
    system.isFailing ? answer500(request, response) : answer(request, response).catch(reject),
  );
  const guarded = async (task: () => void) => task();
  const feeds = new WebSocketServer({ server, verifyClient: (_, done) => done(!system.isFailing, 500) });
  feeds.on('connection', (socket, { url = '' }) => {
    const peer: Peer = {
      socket: socket.on('error', () => {}),
      url,
      send(...messages) {
        for (const message of messages) socket.send(JSON.stringify(message));
      },
      on(handler) {
        const read = (data: string) => (data === 'ping' ? socket.send('pong') : handler(JSON.parse(data)));
        socket.on('message', (data) => guarded(() => read(String(data))).catch(reject));
      },
    };
    guarded(() => vendor.feed!(peer)).catch(reject);
  });
  const system = await withOutage(t, server, outage);
  t.after(() => {
    for (const socket of feeds.clients) socket.terminate();
    server.closeAllConnections();
  });
  return { port: system.port, recover: system.recover, failure };
}

/** Copies the catalogue to a project that has its packages and credential files. */
export function createProject(t: TestContext, from = CATALOGUE): string {
  const project = temporaryFolder(t);
  cpSync(from, project, { recursive: true });
  symlinkSync(join(repository, 'test/tools/node_modules'), join(project, 'node_modules'));
  copyFileSync(tls('one.pem'), join(project, 'kubernetes-ca.pem'));
  writeFileSync(join(project, 'kubernetes-token'), 'kubernetes-token\n');
  const account = { client_email: 'robot@example.com', private_key_id: 'key-1' };
  const key = readFileSync(tls('one.key'), 'utf8');
  writeFileSync(join(project, 'google-key.json'), JSON.stringify({ ...account, private_key: key }));
  return project;
}

/** Sets the placeholders of an entry, checks the file as it is, and returns its content. */
export async function readEntry(project: string, name: string, given: Record<string, string> = {}) {
  const file = join(project, `${name}.jsonc`);
  const shipped = readFileSync(file, 'utf8');
  for (const [, variable] of shipped.matchAll(/\$\{([A-Z_]+)/g))
    process.env[variable!] = given[variable!] ?? secret(variable!);
  assert.deepEqual(formatChecks(await checkFiles([file])), []);
  return JSON.parse(shipped.replaceAll(/^\s*\/\/.*$/gm, '')) as {
    sources?: Record<string, { http?: string; websocket?: string; oauth?: { url: string } }>;
    services: { code: number; name: string }[];
  };
}

/** Serves all entries from one dispatcher, which also shows that their codes and names do not collide. */
export async function testEntries(
  t: TestContext,
  vendors: Record<string, () => Vendor>,
  from?: string,
  outage?: Outage,
) {
  const project = createProject(t, from);
  const sources = {};
  const entries = [];
  for (const [name, create] of Object.entries(vendors)) {
    const vendor = create();
    const { port, recover, failure } = await startMock(t, vendor, outage);
    const local = (url: string) =>
      url.replace(/^(http|ws)s?:\/\/[^/]+/, `$1${vendor.isSecure ? 's' : ''}://127.0.0.1:${port}`);
    const shipped = await readEntry(project, name);
    const entry: typeof shipped = outage ? JSON.parse(pollingOften(JSON.stringify(shipped))) : shipped;
    for (const source of Object.values(entry.sources ?? {})) {
      for (const key of ['http', 'websocket'] as const) source[key] &&= local(source[key]);
      if (source.oauth !== undefined) source.oauth.url = local(source.oauth.url);
    }
    Object.assign(sources, entry.sources);
    entries.push({ name, vendor, recover, failure, services: entry.services });
  }
  const services = entries.flatMap((entry) => entry.services);
  const absolute = JSON.stringify({ sources }).replaceAll(/(?<=")\.\/|(?<=file:|"caFile":")/g, `${project}/`);
  const client = await connectClient(t, (await InProcessDaemon.start(t, services, JSON.parse(absolute))).address);
  await Promise.all(
    entries.map(({ name, vendor, recover, failure, services }) =>
      t.test(name, async () => {
        const unused = new Set(services);
        const streams: Observed[] = [];
        const watch = (wanted: string, params?: object) => {
          const service = services.find((each) => each.name === wanted)!;
          unused.delete(service);
          streams.push(observe(client, service.code, params));
          return streams.at(-1)!;
        };
        const endOutage = async () => {
          await eventually(() => streams.every(({ state, end }) => state === 'stale' || end), 'the outage is reported');
          for (const { texts, end } of streams) assert.deepEqual([texts, end], [[], undefined]);
          await recover();
        };
        await Promise.race([Promise.all([vendor.check(watch), outage && endOutage()]), failure]);
        assert.deepEqual([...unused], []);
      }),
    ),
  );
}
