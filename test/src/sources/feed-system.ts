import { EventEmitter } from 'node:events';
import { SourceRunner } from '@trunkline/dispatcher/internal/sources';
import { type Connection, silentLog } from '@trunkline/proto/internal';
import { Provider } from '@trunkline/publisher/core';
import { Client } from '@trunkline/subscriber/core';
import type { SourceIo } from '../../../dispatcher/dist/sources/process/io.js';
import { configure } from '../support/memory-dispatcher.js';
import { MemoryRelays, relayTo } from '../support/memory-relays.js';
import { CENTRE, CODE, EDGE } from '../support/topologies.js';
import { Pipe } from './contract/upstream/pipe.js';

/** Nothing connects to this address, because the runner uses simulated I/O. */
const HOST = '127.0.0.1:1';
const sources = {
  api: { http: `http://${HOST}`, budget: '100/1s', silence: '1h', proxy: false },
  socket: { websocket: `ws://${HOST}`, silence: '1h', proxy: false },
};

/** The `source` of a service, for each kind of feed. */
export const FEEDS = {
  'an event stream': { name: 'api', path: '/', stream: 'sse' },
  'a WebSocket': { name: 'socket' },
  'a command': { command: ['feed'] },
  'a command with a selection': { command: ['feed'], body: '' },
};

interface Link {
  send(body: string, id?: string): void;
  cut(): void;
}

/** A feed, its runner, a dispatcher and an edge, in memory with a virtual clock. */
export class FeedSystem {
  readonly system = new MemoryRelays();
  private readonly links = new Set<Link>();
  /** The messages with which the feed begins each connection or subscription. */
  initial: string[] = [];
  /** Number of connections and subscribe messages that have asked for them. */
  starts = 0;
  private running!: { readonly runner: SourceRunner; readonly connection: Connection };

  private constructor(
    private service: object,
    private settings: object,
  ) {}

  /**
   * @param options The options of the service, which reads an event stream unless they have a `source`.
   * @param shared Further options of the entries of `sources`.
   * @param more Further settings of the dispatcher and the runner.
   */
  static async start(options: object, shared: object = {}, more: object = {}): Promise<FeedSystem> {
    const entries = { api: { ...sources.api, ...shared }, socket: { ...sources.socket, ...shared } };
    const feed = new FeedSystem(
      { code: CODE, source: FEEDS['an event stream'], ...options },
      { sources: entries, ...more },
    );
    await feed.startDispatcher();
    await feed.system.start(EDGE, [{ code: CODE, providers: [relayTo(CENTRE)] }]);
    await feed.startRunner();
    return feed;
  }

  client(address = CENTRE): Client {
    return new Client(this.system.dial(address));
  }

  advance(ms: number): Promise<void> {
    return this.system.advance(ms);
  }

  async send(body: string, id?: string): Promise<void> {
    for (const link of this.links) link.send(body, id);
    await this.advance(10);
  }

  /** Breaks the feed's connections. By default, it waits until the runner has replaced them and its wait for values is over. */
  async reconnect(wait = 30_000): Promise<void> {
    for (const link of [...this.links]) link.cut();
    this.links.clear();
    await this.advance(wait);
  }

  /** Reloads the runner with other options of the service, and of the entries of `sources`. */
  async reloadRunner(options: object, shared: object): Promise<void> {
    const entries = { api: { ...sources.api, ...shared }, socket: { ...sources.socket, ...shared } };
    this.service = { ...this.service, ...options };
    this.settings = { ...this.settings, sources: entries };
    this.running.runner.update(configure([this.service], this.settings).sources!);
    await this.advance(30_000);
  }

  async restartRunner(): Promise<void> {
    await this.stopRunner();
    await this.startRunner();
  }

  async restartDispatcher(): Promise<void> {
    await this.system.kill(CENTRE);
    await this.stopRunner();
    await this.startDispatcher();
    await this.startRunner();
  }

  private async startDispatcher(): Promise<void> {
    await this.system.start(CENTRE, [{ ...this.service, providers: 'dynamic' }], this.settings);
  }

  private async startRunner(): Promise<void> {
    const { clock, timers } = this.system.runtime;
    const connection = this.system.dial(CENTRE);
    const provider = new Provider();
    provider.attach(connection);
    const runner = new SourceRunner(provider, silentLog, { clock, timers, io: this.io() });
    runner.update(configure([this.service], this.settings).sources!);
    this.running = { runner, connection };
    await this.advance(30_000);
  }

  private async stopRunner(): Promise<void> {
    const { runner, connection } = this.running;
    this.links.clear();
    await Promise.all([runner.close().then(() => connection.close()), this.advance(10_000)]);
  }

  private io(): SourceIo {
    const add = (link: Link) => {
      this.links.add(link);
      this.starts++;
      for (const body of this.initial) link.send(body);
    };
    return {
      async transport(_, signal) {
        const chunks = new Pipe();
        const cut = () => chunks.end(new Error('reset'));
        signal.addEventListener('abort', cut);
        add({ send: (body, id) => chunks.write(`${id ? `id: ${id}\n` : ''}data: ${body}\n\n`), cut });
        return { status: 200, header: (name) => (name === 'content-type' ? 'text/event-stream' : null), chunks };
      },
      openSocket: () => {
        const events = new EventEmitter();
        const ping = () => events.emit('pong');
        const link: Link = {
          send: (body) => events.emit('message', Buffer.from(body), false),
          cut: () => events.emit('close', 1006),
        };
        const close = () => this.links.delete(link);
        const send = (text: string) => text.includes('"add"') && this.system.runtime.later(() => add(link));
        this.system.runtime.later(() => {
          events.emit('open');
          if (!JSON.stringify(this.service).includes('"subscribe"')) add(link);
        });
        const socket = Object.assign(events, { readyState: 1, send, ping, close, terminate: close });
        return socket as unknown as ReturnType<SourceIo['openSocket']>;
      },
      async startCommand() {
        const [stdout, stderr] = [new Pipe(), new Pipe()];
        let stop = () => {};
        const gone = new Promise<void>((resolve) => {
          stop = () => {
            stdout.end();
            stderr.end();
            resolve();
          };
        });
        add({ send: (body) => stdout.write(`${body}\n`), cut: stop });
        return { stdout, stderr, gone, stop, exited: gone.then(() => ({ exit: 137, message: '' })) };
      },
    };
  }
}
