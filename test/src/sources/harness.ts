import { once } from 'node:events';
import { createServer, type IncomingMessage, type ServerResponse } from 'node:http';
import type { AddressInfo } from 'node:net';
import type { TestContext } from 'node:test';
import { parseConfiguration, type SourcesDefinition } from '@trunkline/dispatcher/internal';
import type { payload } from '@trunkline/proto/internal';
import { type Client, connect, type Table } from '@trunkline/subscriber';
import { InProcessDaemon, quiet } from '../support/in-process-daemon.js';

/**
 * The interval for tests that check a stream's status. A poll that is two intervals late makes its stream stale, which
 * a busy machine would cause with a shorter one.
 */
export const POLL_INTERVAL = '500ms';

/** Everything that one subscriber has received. */
export interface Observed {
  /** The bodies as text. A keyed body is prefixed with `KEY=`, and a tombstone is `-KEY`. */
  readonly texts: string[];
  readonly reasons: string[];
  state: string;
  gaps: number;
  /** The code and message with which the stream ended or was refused. */
  end: string | undefined;
  unsubscribe(): Promise<void>;
}

export function observe(client: Client, code: number, params?: object): Observed {
  const subscription = client.subscribe(code, params === undefined ? {} : { params });
  const seen: Observed = {
    texts: [],
    reasons: [],
    get state() {
      return subscription.state;
    },
    gaps: 0,
    end: undefined,
    unsubscribe: () => subscription.unsubscribe(),
  };
  subscription.on('message', (message) => {
    const { key, removed } = message;
    seen.texts.push(removed ? `-${key}` : `${key ? `${key}=` : ''}${message.text()}`);
  });
  subscription.on('status', ({ state, reason }) => void (state === 'stale' && seen.reasons.push(reason)));
  subscription.on('gap', () => void seen.gaps++);
  subscription.on('end', ({ code, message }) => {
    seen.end = `${code}: ${message}`;
  });
  return seen;
}

/** Records every state that a table shows, as its status followed by its sorted keys. */
export function statesOf(table: Table): string[] {
  const states: string[] = [];
  const note = () => {
    const state = `${table.status} ${[...table.keys()].sort()}`.trimEnd();
    if (state !== states.at(-1)) states.push(state);
  };
  table.on('change', note);
  table.on('status', note);
  return states;
}

export async function connectClient(t: TestContext, address: string | string[], token?: string): Promise<Client> {
  const client = await connect(address, { ...quiet, ...(token !== undefined && { token }) });
  t.after(() => client.close());
  return client;
}

/** Starts a dispatcher in this process, which runs its sources in a child process, and connects a client. */
export async function startSources(t: TestContext, sources: object, services: object[], more: object = {}) {
  const local = await InProcessDaemon.start(t, services, { sources, ...more });
  const client = await connectClient(t, local.address);
  const reload = (changedSources: object, changedServices: object[]) => {
    local.write({ listen: ['tcp://127.0.0.1:0'], ...more, sources: changedSources, services: changedServices });
    return local.daemon.reloadOrThrow();
  };
  return { local, client, reload };
}

/** Returns the figures of all sources from the `providers` view. */
export async function figuresOf(client: Client): Promise<payload.SourceFigures[]> {
  const answer = await client.request(0, { params: { show: 'providers' } });
  return (answer.json() as { items: { sources: payload.SourceFigures[] }[] }).items.flatMap(({ sources }) => sources);
}

export function definitionOf(input: { sources: object; services: object[] }): SourcesDefinition {
  const bytes = new TextEncoder().encode(
    JSON.stringify({ listen: ['tcp://127.0.0.1:0'], dataDirectory: 'data', ...input }),
  );
  return parseConfiguration(bytes, { baseDirectory: '/' }).configuration.sources!;
}

/** A params schema with required string params. */
export const stringParams = (...names: string[]): object => ({
  properties: Object.fromEntries(names.map((name) => [name, { type: 'string' }])),
  required: names,
});

/** Starts an HTTP server on the loopback interface that records its requests. */
export async function startApi(
  t: TestContext,
  answer: (request: IncomingMessage, response: ServerResponse) => unknown,
) {
  const requests: IncomingMessage[] = [];
  const server = createServer((request, response) => {
    requests.push(request);
    answer(request, response);
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  t.after(() => {
    server.close();
    server.closeAllConnections();
  });
  return { url: `http://127.0.0.1:${(server.address() as AddressInfo).port}`, requests, server };
}

/** Returns the bodies by key that remain after the tombstones. */
export function tableOf({ texts }: Observed): Record<string, string> {
  const table: Record<string, string> = {};
  for (const text of texts) {
    const at = text.search(/=(?=[{["\d])/);
    if (at < 0) delete table[text.slice(1)];
    else table[text.slice(0, at)] = text.slice(at + 1);
  }
  return table;
}
