import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Daemon, type EmbeddedConfiguration } from 'trunkline/dispatcher';
import { silentLog } from 'trunkline/proto/internal';
import { connect as connectProvider, type Provider, type Subscription as Upstream } from 'trunkline/publisher';
import { type Client, connect, type Message, type SubscribeOptions } from 'trunkline/subscriber';
import { type Call, DriverProcess } from './driver-process.js';
import { WireProxy } from './proxy.js';
import type { Waits } from './waiting.js';

/** A live service that retains nothing. */
export const PLAIN = 1001;
/** A live service that retains its last 100 responses. */
export const RETAINED = 1002;
/** A second service like PLAIN. */
export const OTHER = 1003;
/** A live service that retains the last response per key. */
export const KEYED = 1004;
/** A live service that caches its answers. */
export const CACHED = 1005;
export const PUSHED = 1006;
export const QUEUE = 4001;
/** A queue that holds two messages. */
export const SMALL_QUEUE = 4002;
export const UNKNOWN = 9999;

/** The receive window of the SDK and of the dispatcher, in bytes. */
export const WINDOW = 65536;
/** Time for a driver to start and connect, which may include compiling it. */
export const START_MS = 60_000;

export interface ConnectFields {
  readonly addresses?: readonly string[];
  readonly heartbeatMs?: number;
  readonly tokens?: readonly string[];
}

export interface Case {
  readonly name: string;
  /** The requirements of PROTOCOL.md that the case checks, without `M-`. */
  readonly rules: readonly number[];
  /** An optional protocol feature without which the case is skipped. */
  readonly feature?: string;
  /** Additions to the dispatcher's configuration. `queue` has the options of QUEUE. */
  readonly dispatcher?: { readonly session?: object; readonly queue?: object; readonly tokens?: string[] };
  /** Fields for the `connect` command, or false if the case opens its own connection. */
  readonly connect?: ConnectFields | false;
  run(scene: Scene): Promise<void>;
}

/** What a subscriber of the TypeScript SDK has seen: messages, `gap`, `stale`, `live`, and the code of the end. */
export type Seen = Message | string;

/** Everything that one case works with: a dispatcher, the SDK behind a proxy, and the SDK's counterparts. */
export class Scene {
  proxy!: WireProxy;
  driver!: DriverProcess;
  /** A subscriber and a provider of the TypeScript SDK, connected to the dispatcher directly. */
  client!: Client;
  provider!: Provider;
  private daemon: Daemon | undefined;
  private readonly proxies: WireProxy[] = [];
  private readonly upstreams = new Map<number, Upstream[]>();
  private readonly directory = mkdtempSync(join(tmpdir(), 'trunkline-conformance-'));

  constructor(
    private readonly options: Case['dispatcher'],
    readonly waits: Waits,
    private readonly trace: (line: string) => void,
  ) {}

  async start(command: readonly string[]): Promise<void> {
    this.driver = new DriverProcess(command, this.waits, this.trace);
    this.proxy = await this.addProxy();
    await this.startDispatcher();
  }

  /** Opens another address for the dispatcher. */
  async addProxy(): Promise<WireProxy> {
    const proxy = await WireProxy.start(this.waits, this.trace);
    proxy.port = this.proxies[0]?.port ?? 0;
    this.proxies.push(proxy);
    return proxy;
  }

  connect(fields: ConnectFields = {}): Call {
    return this.driver.send('connect', {
      addresses: [this.proxy.address],
      window: WINDOW,
      heartbeatMs: 2000,
      ...fields,
    });
  }

  /** Replaces the dispatcher, which keeps only its disk queues, and the counterparts. The SDK sees a broken connection. */
  async restart(): Promise<void> {
    this.proxy.refusing = true;
    this.proxy.cut();
    await this.stopDispatcher();
    await this.startDispatcher();
    this.proxy.refusing = false;
  }

  /** Keeps the SDK disconnected while `meanwhile` runs. */
  async outage(meanwhile: () => Promise<void>): Promise<void> {
    this.proxy.refusing = true;
    this.proxy.cut();
    await meanwhile();
    this.proxy.refusing = false;
  }

  /** Provides a service, and waits for the next request that reaches the provider. */
  upstream(code: number): Promise<Upstream> {
    const requests = this.upstreams.get(code) ?? [];
    if (!this.upstreams.has(code)) this.provider.provide(code, (request) => void requests.push(request));
    this.upstreams.set(code, requests);
    return this.waits.until(`a request for service ${code}`, () => requests.shift());
  }

  /** Subscribes with the TypeScript SDK, and returns a function that waits for the next thing that it sees. */
  watch(code: number, options: SubscribeOptions = {}): { next(): Promise<Seen>; close(): Promise<void> } {
    const seen: Seen[] = [];
    const subscription = this.client.subscribe(code, options, (message) => void seen.push(message));
    let stale = false;
    subscription.on('status', ({ state }) => {
      if (state === 'ended') return;
      if (stale !== (state === 'stale')) seen.push(state);
      stale = state === 'stale';
    });
    subscription.on('gap', () => seen.push('gap'));
    subscription.on('end', (end) => seen.push(end.code));
    return {
      next: () => this.waits.until(`a response or event of service ${code}`, () => seen.shift()),
      close: () => subscription.close(),
    };
  }

  /** Returns the bodies of the messages in a queue. */
  async stored(code = QUEUE): Promise<string[]> {
    const messages = await this.client.queues.peek(code, { limit: 1000 });
    return messages.map(({ text }) => String(text));
  }

  async stop(): Promise<void> {
    await this.driver.stop();
    for (const proxy of this.proxies) await proxy.close();
    await this.stopDispatcher();
    rmSync(this.directory, { recursive: true, force: true });
  }

  private async startDispatcher(): Promise<void> {
    const { session, queue, tokens = [] } = this.options ?? {};
    const configuration: EmbeddedConfiguration = {
      listen: ['tcp://127.0.0.1:0'],
      tokens,
      drain: '1ms',
      ...(queue && 'storage' in queue && { dataDirectory: this.directory }),
      // With these timeouts, a busy machine causes no lost sessions, resent requests or probes.
      session: { heartbeat: '10s', livenessFactor: 100, receiveWindow: WINDOW, ...session },
      defaults: { resendAfter: '10m', resendCap: '10m', probeAfter: '0s' },
      services: [
        { code: PLAIN },
        { code: RETAINED, keep: { ring: 100 } },
        { code: OTHER },
        { code: KEYED, keep: 'lastPerKey', loadWait: '10m' },
        { code: CACHED, cache: '10m', deadline: '1h' },
        { code: PUSHED, push: true, params: { properties: { user: { type: 'string' } } } },
        { code: QUEUE, kind: 'queue', storage: 'memory', retry: 'immediate', ackTimeout: '10m', ...queue },
        { code: SMALL_QUEUE, kind: 'queue', storage: 'memory', maxMessages: 2 },
      ],
    };
    this.daemon = await Daemon.start({ configuration, log: { ...silentLog, level: 'error' } });
    const address = this.daemon.dispatcher.addresses[0]!;
    for (const proxy of this.proxies) proxy.port = Number(new URL(address).port);
    this.client = await connect(address, { log: silentLog, token: tokens[0] ?? '', limits: { patience: START_MS } });
    this.provider = await connectProvider(this.client.connection);
    this.upstreams.clear();
  }

  private async stopDispatcher(): Promise<void> {
    await this.provider?.close();
    await this.client?.close();
    await this.daemon?.stop();
  }
}
