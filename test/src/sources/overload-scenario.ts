import { EventEmitter } from 'node:events';
import { readFileSync } from 'node:fs';
import { type Configuration, Dispatcher, parseConfiguration } from '@trunkline/dispatcher/internal';
import { SourceRunner } from '@trunkline/dispatcher/internal/sources';
import { Connection, silentLog } from '@trunkline/proto/internal';
import { Provider } from '@trunkline/publisher/core';
import { Client } from '@trunkline/subscriber/core';
import type { SourceIo } from '../../../dispatcher/dist/sources/process/io.js';
import { DATE } from '../sim/access.js';
import { Network } from '../sim/network.js';
import { ADDRESS, noHandlers } from '../support/memory-dispatcher.js';
import { SimProcess, SimulatedRuntime } from '../support/simulated-runtime.js';
import { Pipe } from './contract/upstream/pipe.js';
import { stringParams } from './harness.js';

/** The service under load, and one of the same HTTP source that is polled every 10 seconds. */
export const [LOADED, POLLED] = [1, 2];
const TIMEOUT = 3000;

/** A limit at which the work of a source waits. */
export interface Place {
  /** Answers per second. */
  readonly capacity: number;
  /** The share of the capacity that must remain under overload. Default: 0.8. */
  readonly minShare?: number;
  readonly source?: object;
  readonly service: object;
  /** Whether callers subscribe until the first value, instead of sending a request. */
  readonly readsValue?: boolean;
  /** Whether each attempt has its own session, as over HTTP. */
  readonly hasOwnSessions?: boolean;
  readonly linger?: string;
  /** Time that a command runs on after its output, whether or not it is stopped, in ms. */
  readonly exitDelay?: number;
}

function configure(services: object[], more?: object): Configuration {
  const bytes = Buffer.from(JSON.stringify({ listen: [ADDRESS], ...more, services }));
  const readKeyFile = (path: string) => readFileSync(path, 'utf8');
  return parseConfiguration(bytes, { baseDirectory: '/', readKeyFile }).configuration;
}

/** Returns the dispatcher's configuration, in which the runner is a dynamic provider, and the runner's. */
function configurationsOf({ source, service, linger }: Place, options: object = {}) {
  const params = stringParams('id');
  const services: object[] = [
    { code: LOADED, params, linger, ...options, source: { ...(source && { name: 'api' }), ...service } },
  ];
  if (source !== undefined && 'http' in source)
    services.push({ code: POLLED, params, source: { name: 'api', path: '/{id}', every: '10s' } });
  const more = source && { sources: { api: source } };
  const open = services.map((each) => ({ ...each, providers: 'dynamic' }));
  return { open: configure(open, more), sources: configure(services, more).sources! };
}

/** A dispatcher, a runner and clients on the virtual clock, in front of an upstream that answers in about a second. */
export class OverloadScenario {
  readonly world = new SimulatedRuntime(1);
  /** The last path segment of each HTTP request, and each subscribed topic. */
  readonly requested: string[] = [];
  readonly warnings: string[] = [];
  /** The most topics that a connection has had at once. */
  mostTopics = 0;
  /** The upstream begins no work before this time. */
  stalledUntil = 0;
  slowdown = 1;
  /** Gives the service under load other options. */
  readonly reload: (options: object) => void;
  private readonly network = new Network(
    this.world,
    { delay: 1, jitter: 3, redial: 100 },
    { sent() {}, delivered() {}, damaged() {} },
  );
  private readonly clients = new SimProcess(this.world, 'clients', {});
  private readonly client: Client;
  private calls = 0;

  constructor(private readonly place: Place) {
    const { world } = this;
    world.drainsMicrotasks = true;
    const initial = configurationsOf(place);
    const [home, host] = [new SimProcess(world, 'dispatcher', {}), new SimProcess(world, 'runner', {})];
    const dispatcher = new Dispatcher({
      context: home.context,
      transport: this.network.transport(home),
      configuration: initial.open,
      handlers: noHandlers,
      log: silentLog,
      date: () => DATE + world.now,
    });
    dispatcher.start().catch((error) => world.fail(error));
    const provider = new Provider();
    provider.attach(this.dial(host));
    const log = { ...silentLog, warn: (_: object, message: string) => void this.warnings.push(message) };
    const runner = new SourceRunner(provider, log, { clock: world.clock, timers: host.timers, io: this.io() });
    runner.update(initial.sources);
    this.reload = (options) => {
      const { open, sources } = configurationsOf(place, options);
      dispatcher.reload(open, noHandlers);
      runner.update(sources);
    };
    this.client = this.connect();
  }

  connect(): Client {
    return new Client(this.dial(this.clients));
  }

  run(seconds: number): Promise<void> {
    return this.world.run(this.world.now + seconds * 1000);
  }

  /** Starts callers at a multiple of the capacity. The result counts their answers as they arrive. */
  offer(load: number, seconds: number, attempts = 3, timeoutMs = TIMEOUT, client?: Client) {
    const result = { offered: Math.round(load * this.place.capacity * seconds), answered: 0 };
    const call = async () => {
      const id = `call${this.calls++}`;
      for (let attempt = 1; attempt <= attempts; attempt++) {
        if (await this.ask(id, timeoutMs, client)) return void result.answered++;
        await this.sleep(attempt * this.world.dice.between(250, 750));
      }
    };
    for (let at = 0; at < result.offered; at++)
      this.world.later(((at + this.world.dice.next()) * seconds * 1000) / result.offered, call);
    return result;
  }

  /** Resolves with whether the answer has arrived in time. */
  async ask(id: string, timeoutMs = TIMEOUT, given?: Client): Promise<boolean> {
    const own = given === undefined && this.place.hasOwnSessions ? this.connect() : undefined;
    const client = given ?? own ?? this.client;
    const subscription = this.place.readsValue ? client.subscribe(LOADED, { params: { id } }) : undefined;
    const isAnswered = await new Promise<boolean>((resolve) => {
      const [succeed, fail] = [() => resolve(true), () => resolve(false)];
      if (subscription === undefined) client.request(LOADED, { params: { id }, timeoutMs }).then(succeed, fail);
      else {
        subscription.on('message', succeed);
        subscription.on('end', fail);
        this.world.later(timeoutMs, fail);
      }
    });
    void subscription?.unsubscribe();
    void own?.close();
    return isAnswered;
  }

  private dial(process: SimProcess): Connection {
    const transport = this.network.transport(process);
    return new Connection({ context: process.context, transport, addresses: [ADDRESS], log: silentLog });
  }

  private latency(): number {
    return Math.max(0, this.stalledUntil - this.world.now) + this.slowdown * this.world.dice.between(800, 1200);
  }

  private sleep(ms: number, signal?: AbortSignal): Promise<void> {
    return new Promise((resolve, reject) => {
      this.world.later(ms, resolve);
      signal?.addEventListener('abort', () => reject(signal.reason));
    });
  }

  private io(): SourceIo {
    return {
      transport: async ({ url }, signal) => {
        const id = decodeURIComponent(url.split('/').at(-1)!);
        this.requested.push(id);
        if (id !== 'nonce') await this.sleep(this.latency(), signal);
        const { now } = this.world;
        const token = { access_token: `token-${now}`, expires_in: 30 };
        const chunks = new Pipe();
        chunks.write(`${JSON.stringify(id === 'token' ? token : id.split(',').map((id) => ({ id, now })))}\n`);
        chunks.end();
        return { status: 200, header: () => null, chunks };
      },
      openSocket: () => this.openSocket() as ReturnType<SourceIo['openSocket']>,
      startCommand: async () => {
        const { exitDelay = 0 } = this.place;
        const [stdout, stderr, stopped] = [new Pipe(), new Pipe(), new AbortController()];
        stderr.end();
        const gone = this.sleep(this.latency(), exitDelay === 0 ? stopped.signal : undefined)
          .then(() => stdout.write('1\n'))
          .then(() => this.sleep(exitDelay))
          .catch(() => {})
          .then(() => stdout.end());
        return {
          stdout,
          stderr,
          gone,
          exited: gone.then(() => ({ exit: 0, message: '' })),
          stop: () => stopped.abort(),
        };
      },
    };
  }

  private openSocket(): EventEmitter {
    const { world } = this;
    const topics = new Set<string>();
    const socket = new EventEmitter();
    const send = (text: string) => {
      const { add = [], drop = [] } = JSON.parse(text) as Record<string, string[]>;
      for (const id of drop) topics.delete(id);
      for (const id of add) {
        this.requested.push(id);
        this.mostTopics = Math.max(this.mostTopics, topics.add(id).size);
        world.later(
          this.latency(),
          () => topics.has(id) && socket.emit('message', Buffer.from(`{"id":"${id}"}`), false),
        );
      }
    };
    world.later(10, () => Object.assign(socket, { readyState: 1 }).emit('open'));
    return Object.assign(socket, { send, ping: () => socket.emit('pong'), close() {}, terminate() {} });
  }
}
