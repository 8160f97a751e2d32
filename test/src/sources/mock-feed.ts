import { once } from 'node:events';
import type { AddressInfo } from 'node:net';
import type { TestContext } from 'node:test';
import { type ServerOptions, type WebSocket, WebSocketServer } from 'ws';

interface Request {
  readonly method?: string;
  readonly type?: string;
  readonly channel?: string;
  readonly params?: string[] & { readonly symbol?: string[] };
  readonly product_ids?: string[];
}

/** The configuration for an exchange, and the exchange's side of its protocol. */
export interface Dialect {
  readonly source: object;
  readonly service: object;
  /** Maximum number of connection attempts during a test, which is shorter than the exchange's period. */
  readonly maxDials: number;
  /** Whether a connection must subscribe to heartbeats before anything else. */
  readonly needsHeartbeats?: boolean;
  /** Returns whether a request subscribes, and its topics. */
  read(request: Request): [boolean, string[]];
  /** Returns the messages that carry one update for each topic. */
  write(topics: string[]): string[];
}

export const dialects = {
  binance: {
    source: {},
    service: {
      topic: '{symbol}@trade',
      subscribe: { method: 'SUBSCRIBE', params: '{$topics}', id: '{$id}' },
      unsubscribe: { method: 'UNSUBSCRIBE', params: '{$topics}', id: '{$id}' },
      messages: { topic: '/stream', body: '/data' },
    },
    maxDials: 300,
    read: ({ method, params = [] }) => [method === 'SUBSCRIBE', params],
    write: (topics) => topics.map((topic) => `{"stream":"${topic}","data":{"s":"${topic}","t":9007199254740993}}`),
  },
  coinbase: {
    source: { open: [{ type: 'subscribe', channel: 'heartbeats' }] },
    service: {
      topic: '{symbol}',
      subscribe: { type: 'subscribe', channel: 'ticker', product_ids: '{$topics}' },
      unsubscribe: { type: 'unsubscribe', channel: 'ticker', product_ids: '{$topics}' },
      messages: { when: { '/channel': 'ticker' }, each: '/events/*/tickers/*', topic: '/product_id' },
    },
    maxDials: 150,
    needsHeartbeats: true,
    read: ({ type, product_ids = [] }) => [type === 'subscribe', product_ids],
    write(topics) {
      const tickers = topics.map((topic) => `{"product_id":"${topic}","t":9007199254740993}`);
      return [`{"channel":"ticker","events":[{"tickers":[${tickers}]}]}`];
    },
  },
  kraken: {
    source: { ping: { method: 'ping' }, errors: { when: { '/success': false }, topic: '/symbol', message: '/error' } },
    service: {
      topic: '{symbol}',
      subscribe: { method: 'subscribe', params: { channel: 'ticker', symbol: '{$topics}' }, req_id: '{$id}' },
      unsubscribe: { method: 'unsubscribe', params: { channel: 'ticker', symbol: '{$topics}' } },
      messages: { when: { '/channel': 'ticker' }, each: '/data/*', topic: '/symbol' },
    },
    maxDials: 150,
    read: ({ method, params }) => [method === 'subscribe', params?.symbol ?? []],
    write: (topics) =>
      topics.map((topic) => `{"channel":"ticker","data":[{"symbol":"${topic}","t":9007199254740993}]}`),
  },
} satisfies Record<string, Dialect>;

const MAX_TOPICS = 1024;

/** A feed on the loopback interface that enforces an exchange's limits, and closes a connection that breaks one. */
export class MockFeed {
  dials = 0;
  /** The text messages received on all connections. */
  readonly received: string[] = [];
  readonly violations: string[] = [];
  /** The topics of each open connection. */
  readonly connections = new Map<WebSocket, Set<string>>();
  /** Maximum number of messages, pings and pongs per second and connection. */
  maxPerSecond = Number.POSITIVE_INFINITY;
  /** Called for each text message. Returning true skips the dialect. */
  intercept: (text: string, socket: WebSocket) => unknown = () => false;
  /** The times of the last two runs of a timer. Data that is read now has arrived after the older one. */
  private ticks = [0, 0];

  private constructor(
    private readonly dialect: Dialect,
    readonly server: WebSocketServer,
  ) {
    server.on('connection', (socket) => this.accept(socket));
  }

  static async start(t: TestContext, dialect: Dialect, options: ServerOptions = {}): Promise<MockFeed> {
    const feed = new MockFeed(dialect, new WebSocketServer({ host: '127.0.0.1', port: 0, ...options }));
    const timer = setInterval(() => {
      feed.ticks = [feed.ticks[1]!, performance.now()];
    }, 10);
    t.after(() => {
      clearInterval(timer);
      feed.cut();
      feed.server.close();
    });
    await once(feed.server, 'listening');
    return feed;
  }

  get url(): string {
    return `ws://127.0.0.1:${(this.server.address() as AddressInfo).port}`;
  }

  get topics(): string[] {
    return [...this.connections.values()].flatMap((topics) => [...topics]);
  }

  /** Sends one update for every subscribed topic. */
  update(): void {
    for (const [socket, topics] of this.connections)
      for (const text of this.dialect.write([...topics])) socket.send(text);
  }

  send(text: string): void {
    for (const socket of this.connections.keys()) socket.send(text);
  }

  cut(): void {
    for (const socket of this.connections.keys()) socket.terminate();
  }

  private accept(socket: WebSocket): void {
    const topics = new Set<string>();
    this.connections.set(socket, topics);
    const violated = (rule: string) => {
      this.violations.push(rule);
      socket.close(1008);
    };
    if (++this.dials > this.dialect.maxDials) violated('too many connection attempts');
    // The earliest possible arrival of each frame, so that a stall of this process is not mistaken for a burst.
    const arrivals: number[] = [];
    const count = () => {
      const earlier = arrivals[arrivals.push(this.ticks[0]!) - 1 - this.maxPerSecond];
      if (earlier !== undefined && performance.now() - earlier < 1000) violated('too many messages');
    };
    let hasHeartbeats = false;
    socket.on('ping', count).on('pong', count);
    socket.on('error', () => {}).on('close', () => this.connections.delete(socket));
    socket.on('message', (data) => {
      count();
      this.received.push(String(data));
      if (this.intercept(String(data), socket) === true) return;
      const request = JSON.parse(String(data)) as Request;
      hasHeartbeats ||= request.channel === 'heartbeats';
      if (this.dialect.needsHeartbeats && !hasHeartbeats) violated('no heartbeats');
      const [subscribes, names] = this.dialect.read(request);
      for (const name of names) topics[subscribes ? 'add' : 'delete'](name);
      if (topics.size > MAX_TOPICS) violated('too many topics');
    });
  }
}
