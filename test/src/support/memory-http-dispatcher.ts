import { request } from 'node:http';
import type { TestContext } from 'node:test';
import { silentLog } from '@trunkline/proto/internal';
import { type HttpLimits, HttpServer, httpLimits } from '../../../dispatcher/dist/http/index.js';
import type { HttpDefinition } from '../../../dispatcher/dist/routing/configuration.js';
import { isOpen } from '../../../dispatcher/dist/routing/plan/clients.js';
import { adminHeaders, noteConsoleUrl } from './admin-token.js';
import { ADMIN_TOKEN, MemoryDispatcher } from './memory-dispatcher.js';

export interface HttpReply {
  readonly status: number;
  readonly headers: Readonly<Record<string, string | string[] | undefined>>;
  readonly text: string;
  readonly json: <T = Record<string, never>>() => T;
}

export interface RequestOptions {
  readonly method?: string;
  readonly headers?: Readonly<Record<string, string>>;
  readonly body?: string;
}

/** An in-memory dispatcher with an HTTP listener on a real socket. */
export class MemoryHttpDispatcher {
  private constructor(
    readonly core: MemoryDispatcher,
    readonly server: HttpServer,
  ) {}

  static async open(
    context: TestContext,
    services: object[],
    more: object = {},
    http: Partial<HttpDefinition> = {},
    limits: Partial<HttpLimits> = {},
  ): Promise<MemoryHttpDispatcher> {
    const made = await MemoryDispatcher.start(services, more);
    const definition = {
      address: '127.0.0.1:0',
      hosts: [],
      origins: [],
      linger: 10_000,
      ifTaken: 'fail',
      ...http,
    } as const;
    const server = await HttpServer.listen(definition, made.dispatcher, silentLog, { ...httpLimits, ...limits });
    context.after(() => server.close());
    noteConsoleUrl(isOpen(made.configuration) ? `${server.address}/#token=${ADMIN_TOKEN}` : server.address);
    return new MemoryHttpDispatcher(made, server);
  }

  get port(): number {
    return Number(new URL(this.server.address).port);
  }

  /** Sends an HTTP request, with the admin token if there is one. Unlike `fetch`, it can set any header, including `host`. */
  request(path: string, { method = 'GET', headers: given, body }: RequestOptions = {}): Promise<HttpReply> {
    const headers = { ...adminHeaders(this.server.address), ...given };
    return new Promise((resolve, reject) => {
      const asked = request({ host: '127.0.0.1', port: this.port, path, method, headers, agent: false }, (response) => {
        let text = '';
        response.setEncoding('utf8').on('data', (part: string) => {
          text += part;
        });
        response.on('error', reject);
        response.on('end', () => {
          resolve({ status: response.statusCode ?? 0, headers: response.headers, text, json: () => JSON.parse(text) });
        });
      });
      asked.on('error', reject).end(body);
    });
  }

  do(action: object, headers: Readonly<Record<string, string>> = {}): Promise<HttpReply> {
    const all = { 'content-type': 'application/json', ...headers };
    return this.request('/api/do', { method: 'POST', headers: all, body: JSON.stringify(action) });
  }
}
