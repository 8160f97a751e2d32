import { createSocket } from 'node:dgram';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { ConfigurationInput } from '@trunkline/dispatcher';
import { ZmtpTransport } from '@trunkline/proto/internal/node';
import { type Provider, connect as publish } from '@trunkline/publisher';
import { type Client, connect } from '@trunkline/subscriber';
import { Child, type ChildOptions } from './processes/child.js';
import type { Behaviour, OpenOptions, ProviderReport } from './processes/provider-process.js';
import { until } from './wait.js';

/**
 * First port for test listeners. The range lies below the ephemeral ports, so that it cannot collide with outgoing
 * connections.
 */
const FIRST_PORT = 10_000;
const PORTS = 20_000;
/** `fetch` and browsers refuse to connect to this port. */
const BLOCKED_PORT = 10_080;
/** Timeout for starting a process, in milliseconds. On a busy machine, startup takes seconds. */
const START_LIMIT = 60_000;

/** Returns a transport with a short reconnect backoff, so that tests recover quickly from restarts. */
export const quickTransport = () => new ZmtpTransport({ reconnectMs: 50, reconnectMaxMs: 150 });

/** Reserves a port number among all test processes by binding it for UDP until this process exits. */
function reserve(port: number): Promise<boolean> {
  const socket = createSocket('udp4').unref();
  return new Promise((resolve) => {
    socket.once('error', () => socket.close(() => resolve(false)));
    socket.bind(port, '127.0.0.1', () => resolve(true));
  });
}

/** Returns an unused TCP port. No other test receives it, even while nothing listens on it. */
export async function freePort(): Promise<number> {
  for (;;) {
    const port = FIRST_PORT + Math.floor(Math.random() * PORTS);
    if (port === BLOCKED_PORT || !(await reserve(port))) continue;
    const server = createServer();
    const free = await new Promise<boolean>((resolve) => {
      server.once('error', () => resolve(false));
      server.listen(port, '127.0.0.1', () => resolve(true));
    });
    await new Promise((resolve) => server.close(resolve));
    if (free) return port;
  }
}

interface DispatcherOptions extends ChildOptions {
  /** URL of the dispatcher package of another release. */
  readonly entry?: string;
}

export interface Status {
  readonly sessions: number;
  readonly streams: number;
  readonly timers: number;
  readonly lines: number;
  readonly filters: number;
  readonly strangers: number;
  readonly counters: Record<string, number>;
}

export interface StreamView {
  readonly code: number;
  readonly params: string;
  readonly status: string;
  readonly generation: number;
  readonly subscribers: number;
  readonly upstreams: { provider: string; state: string }[];
  readonly messagesIn: number;
}

export interface SessionView {
  readonly id: number;
  readonly name: string;
  readonly requests: number;
  readonly provider: boolean;
  readonly outboxBytes: number;
  readonly faults: Record<string, number>;
}

/** A provider in a child process that the test controls. */
export class ProviderProcess extends Child {
  constructor(options: ChildOptions = {}) {
    super('./provider-process.js', [], options);
  }

  report(): Promise<ProviderReport> {
    return this.call<ProviderReport>('report');
  }

  counts(): Promise<{ active: number; startedCount: number; mostUnanswered: number; rss: number }> {
    return this.call('counts');
  }
}

/** A dispatcher process with its configuration file, clients and child processes. Disposing stops all of them. */
export class ProcessSystem implements AsyncDisposable {
  dispatcher!: Child;
  readonly folder = mkdtempSync(join(tmpdir(), 'trunkline-'));
  readonly file = join(this.folder, 'trunkline.json');
  private readonly children: Child[] = [];
  private readonly peers: (Client | Provider)[] = [];
  private adminClient: Client | undefined;

  private constructor(
    readonly address: string,
    public configuration: ConfigurationInput,
  ) {}

  static async start(
    configuration: Omit<ConfigurationInput, 'listen'> & { listen?: readonly string[] },
    options: { running?: boolean } = {},
  ): Promise<ProcessSystem> {
    const address = configuration.listen?.[0] ?? `tcp://127.0.0.1:${await freePort()}`;
    const system = new ProcessSystem(address, {
      session: { heartbeat: '500ms' },
      drain: '1s',
      ...configuration,
      listen: [...(configuration.listen ?? [address])],
    } as ConfigurationInput);
    system.write();
    if (options.running === false) return system;
    try {
      await system.startDispatcher();
    } catch (error) {
      await system[Symbol.asyncDispose]();
      throw error;
    }
    return system;
  }

  write(configuration = this.configuration): void {
    this.configuration = configuration;
    writeFileSync(this.file, JSON.stringify(configuration));
  }

  async startDispatcher(options: DispatcherOptions = {}): Promise<Child> {
    this.dispatcher = this.spawnDispatcher(options);
    await this.logged('dispatcher started');
    return this.dispatcher;
  }

  /** Starts an additional dispatcher process with the same configuration file, without waiting for its startup. */
  spawnDispatcher({ entry, ...options }: DispatcherOptions = {}): Child {
    const child = new Child('./daemon-process.js', [this.file, ...(entry === undefined ? [] : [entry])], {
      coverage: true,
      ...options,
    });
    this.children.push(child);
    return child;
  }

  /** Kills the dispatcher with SIGKILL and starts a new process with the same configuration file. */
  async restartDispatcher(): Promise<void> {
    await this.dispatcher.kill();
    await this.startDispatcher();
  }

  /** Returns the dispatcher's parsed log lines that have the given message. */
  logs(message: string, child = this.dispatcher): Record<string, unknown>[] {
    const lines = child.stderr.split('\n').filter((line) => line.includes(message));
    return lines.map((line) => JSON.parse(line)).filter((line) => line.msg === message);
  }

  async logged(message: string, times = 1, child = this.dispatcher): Promise<void> {
    await until(
      () => {
        if (child.exit !== undefined) throw new Error(`the dispatcher exited: ${child.stderr}`);
        return this.logs(message, child).length >= times;
      },
      `the dispatcher logs "${message}"`,
      START_LIMIT,
    );
  }

  /** Returns the resident memory of a process in bytes. Works only on Linux. */
  rss(child: Child = this.dispatcher): number {
    const [, kilobytes] = /VmRSS:\s+(\d+)/.exec(readFileSync(`/proc/${child.pid}/status`, 'utf8'))!;
    return Number(kilobytes) * 1024;
  }

  async client(
    options: Parameters<typeof connect>[1] = {},
    address: string | string[] = this.address,
  ): Promise<Client> {
    const transport = quickTransport();
    const client = await connect(address, { limits: { heartbeat: 500 }, transport, ...options });
    this.peers.push(client);
    return client;
  }

  /** Connects a publisher in the test process. The publisher is closed when the system is disposed. */
  async publisher(
    options: Parameters<typeof publish>[1] = {},
    address: string | string[] = this.address,
  ): Promise<Provider> {
    const transport = options.everywhere === true ? {} : { transport: quickTransport() };
    const provider = await publish(address, { limits: { heartbeat: 500 }, ...transport, ...options });
    this.peers.push(provider);
    return provider;
  }

  child(script: string, node: string[] = []): Child {
    const child = new Child(script, [], { node });
    this.children.push(child);
    return child;
  }

  /**
   * Starts a provider process for the given services. The provider connects to the dispatcher unless `options.bind` is
   * set.
   */
  async provider(services: Record<number, Behaviour>, options: OpenOptions = {}): Promise<ProviderProcess> {
    const provider = new ProviderProcess();
    this.children.push(provider);
    const where = options.bind === undefined ? { connect: this.address } : {};
    await provider.call('open', { limits: { heartbeat: 500 }, ...where, ...options });
    for (const [code, behaviour] of Object.entries(services)) await provider.call('provide', Number(code), behaviour);
    return provider;
  }

  async subscriber(
    options: { name?: string; limits?: { heartbeat: number } } = {},
    node: string[] = [],
  ): Promise<Child> {
    const subscriber = this.child('./subscriber-process.js', node);
    await subscriber.call('open', this.address, { limits: { heartbeat: 500 }, ...options });
    return subscriber;
  }

  private show<T>(view: string): Promise<T> {
    return this.query<T>({ show: view, limit: 10_000 });
  }

  async query<T>(params: object): Promise<T> {
    this.adminClient ??= await this.client({ name: 'admin' });
    const answer = await this.adminClient.request(0, { params });
    return answer.json() as T;
  }

  status(): Promise<Status> {
    return this.show<Status>('status');
  }

  /** Returns the rows of an admin list view. */
  async list<T>(view: string): Promise<readonly T[]> {
    return (await this.show<{ items: T[] }>(view)).items;
  }

  streams(): Promise<readonly StreamView[]> {
    return this.list<StreamView>('streams');
  }

  /** Returns all sessions except the session of the admin client. */
  async sessions(): Promise<readonly SessionView[]> {
    const { items } = await this.show<{ items: SessionView[] }>('sessions');
    return items.filter(({ name }) => name !== 'admin');
  }

  /** Waits until the dispatcher has removed all streams, line IDs and filters (rule 12). */
  async empty(): Promise<void> {
    await until(async () => {
      const { streams, lines, filters } = await this.status();
      return streams + lines + filters === 0;
    }, 'the registry is empty');
  }

  async [Symbol.asyncDispose](): Promise<void> {
    const closing = Promise.all(this.peers.map((peer) => peer.close()));
    await Promise.all(this.children.map((child) => (child.exit === undefined ? child.kill() : undefined)));
    await closing;
    rmSync(this.folder, { recursive: true, force: true });
  }
}

/** Waits until a subscription has received another message. */
export async function flows(seen: { readonly count: number }, what = 'another message arrives'): Promise<void> {
  const before = seen.count;
  await until(() => seen.count > before, what);
}
