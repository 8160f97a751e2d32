import type { TestContext } from 'node:test';
import { silentLog } from '@trunkline/proto/internal';
import { connect as connectPublisher, type Provider, type Subscription } from '@trunkline/publisher';
import { connect } from '@trunkline/subscriber';
import { type HttpLimits, HttpServer, httpLimits } from '../../../../../dispatcher/dist/http/index.js';
import type { Peer } from '../../../../../dispatcher/dist/peers/peer.js';
import { adminHeaders } from '../../../support/admin-token.js';
import { EventReader, SSE } from '../../../support/event-reader.js';
import { InProcessDaemon, quiet } from '../../../support/in-process-daemon.js';
import { until } from '../../../support/wait.js';

type Headers = Readonly<Record<string, string>>;

/** A dispatcher with an HTTP listener, and a provider that accepts every request for the codes 1 to 9. */
export class Site {
  readonly upstream: Subscription[] = [];
  provider!: Provider;
  url: string;

  private constructor(
    private readonly t: TestContext,
    readonly local: InProcessDaemon,
  ) {
    this.url = local.dispatcher.httpAddress!;
  }

  /** With `access`, the configuration must accept the provider's token. */
  static async start(t: TestContext, services: object[], more: object = {}, token = 'feed'): Promise<Site> {
    const site = new Site(t, await InProcessDaemon.start(t, services, { http: '127.0.0.1:0', drain: '1s', ...more }));
    site.provider = await connectPublisher(site.local.address, { ...quiet, token });
    t.after(() => site.provider.close());
    site.provider.provide({ from: 1, to: 9 }, (subscription) => void site.upstream.push(subscription));
    return site;
  }

  /** Sends all further requests to a second listener with other limits. */
  async limit(limits: Partial<HttpLimits>): Promise<void> {
    const { dispatcher } = this.local;
    const server = await HttpServer.listen(dispatcher.configuration.http!, dispatcher, silentLog, {
      ...httpLimits,
      ...limits,
    });
    this.t.after(() => server.close());
    this.url = server.address;
  }

  get sessions(): Peer[] {
    return [...this.local.dispatcher.peers.values()].filter(({ name }) => name === 'http');
  }

  /** Returns the provider's subscription with an index, once it exists. */
  async source(index = 0): Promise<Subscription> {
    await until(() => this.upstream.length > index, 'the provider is asked');
    return this.upstream[index]!;
  }

  async client() {
    const client = await connect(this.local.address, { ...quiet, token: 'feed' });
    this.t.after(() => client.close());
    return client;
  }

  open(path: string, headers: Headers = SSE): Promise<EventReader> {
    return EventReader.open(this.t, this.url + path, headers);
  }

  /** Disconnects a reader, and waits until the dispatcher has closed its session. */
  async cut(reader: EventReader): Promise<void> {
    const before = this.sessions.length;
    reader.response.destroy();
    await until(() => this.sessions.length < before, 'the session has closed');
  }

  /** Waits until the dispatcher has received `count` responses for a service. */
  async arrived(code: number, count: number): Promise<void> {
    const service = this.local.dispatcher.registry.service(code)!;
    await until(() => service.totals.received >= count, `${count} responses have arrived`, 30_000);
  }

  async get(path: string, headers: Headers = {}) {
    const { response, text } = await (
      await this.open(path, { ...adminHeaders(this.local.daemon.httpAddress!), ...headers })
    ).closed();
    return { status: response.statusCode, headers: response.headers, text };
  }

  async post(path: string, body: string | Uint8Array, type = 'application/json', more: Headers = {}) {
    const headers = { 'content-type': type, ...more };
    const response = await fetch(this.url + path, { method: 'POST', headers, body });
    return { status: response.status, headers: new Map(response.headers), text: await response.text() };
  }
}

/** Returns the status and error code of a failed request. */
export const failure = ({ status, text }: { status: number | undefined; text: string }): string =>
  `${status} ${JSON.parse(text).error.code}`;
