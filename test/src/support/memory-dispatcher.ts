import { readFileSync } from 'node:fs';
import {
  type Configuration,
  Dispatcher,
  type Handlers,
  parseConfiguration,
  readQueueOptions,
} from '@trunkline/dispatcher/internal';
import {
  bodyStart,
  encodeMeta,
  encodeParams,
  Flag,
  HEADER_BYTES,
  type Meta,
  OFFSET,
  payload,
  readU32,
  readU53,
  Session,
  type SessionContext,
  type SessionLimits,
  silentLog,
  Timer,
  type Transport,
  Type,
  typeName,
  writeHeader,
} from '@trunkline/proto/internal';
import { Credentials } from '../../../dispatcher/dist/access/credentials/index.js';
import type { DispatcherOptions, ReloadReport } from '../../../dispatcher/dist/dispatcher.js';
import type { Peer } from '../../../dispatcher/dist/peers/peer.js';
import { type MemoryLink, MemoryNetwork, MemoryRuntime } from './memory-link.js';
import { SimulatedDisk } from './simulated-store.js';

export const ADDRESS = 'tcp://127.0.0.1:7400';
/** Takes the place of the token that a daemon generates. */
export const ADMIN_TOKEN = 'admin-token';
/** Prefix of the addresses at which the nodes of a `MemoryCluster` connect to each other. */
export const NODE_SCHEME = 'node://';
const text = new TextDecoder();

/** Counts a sequence number from the start of its stream. In a cluster, the first stream starts at a multiple of 2^32. */
export const ordinal = (sequence: unknown): number => Number(sequence) % 2 ** 32;

/** A protocol message that a `RawPeer` has received. */
export interface Received {
  readonly type: string;
  readonly code: number;
  readonly line: number;
  readonly sequence: number;
  readonly generation: number;
  readonly flags: number;
  readonly body: string;
  /** The body or control payload as bytes. */
  readonly raw: Uint8Array;
  /** Decoded payload of a control message. */
  readonly fields: Record<string, unknown>;
}

const codecs: Partial<Record<number, payload.Codec<object>>> = {
  [Type.ACCEPTED]: payload.accepted as payload.Codec<object>,
  [Type.REFUSED]: payload.refused as payload.Codec<object>,
  [Type.END]: payload.end as payload.Codec<object>,
  [Type.STATUS]: payload.status as payload.Codec<object>,
  [Type.GAP]: payload.gap as payload.Codec<object>,
  [Type.REQUEST]: payload.upstream as payload.Codec<object>,
  [Type.PROBE]: payload.upstream as payload.Codec<object>,
};

/** A peer that tests drive with raw protocol messages. It records incoming messages and never answers automatically. */
export class RawPeer {
  readonly received: Received[] = [];
  session: Session;
  readonly link: MemoryLink;
  closed: string | undefined;
  /** Whether the peer returns credit for received data. Set to false to simulate a slow consumer. */
  consuming = true;
  private unconsumed = 0;
  private readonly context: SessionContext;

  constructor(
    readonly world: MemoryRuntime,
    network: Transport,
    address: string,
    limits: Partial<SessionLimits> = {},
    private readonly token = '',
  ) {
    const link = network.dial(address, {
      onBatch: (_link, batch) => this.session.receive(batch),
      onDown: (_link, reason) => this.session.down(reason),
      onUp: () => this.session.hello(),
    });
    this.link = link as MemoryLink;
    this.context = world.context(limits);
    this.session = this.begin();
  }

  private begin(): Session {
    return new Session(
      this.link,
      this.context,
      {
        onOpen: () => {},
        onCredit: () => {},
        onControl: (_session, type, batch, at) => this.note(type, batch, at),
        onData: (_session, batch, start, end) => this.data(batch, start, end),
        onClosed: (_session, reason) => {
          this.closed = reason.code;
        },
      },
      this.context.random.bytes(8),
      { token: this.token },
    );
  }

  /** Starts a new session on the same link, as a client does after a retryable BYE. */
  reconnect(): void {
    this.session = this.begin();
    this.session.hello();
  }

  private data(batch: Uint8Array, start: number, end: number): void {
    for (let at = start; at < end; at += readU32(batch, at)) this.note(batch[at + OFFSET.type]!, batch, at);
    if (this.consuming) this.session.consume(end - start);
    else this.unconsumed += end - start;
  }

  /** Returns the withheld credit and resumes returning credit immediately. */
  resume(): void {
    this.consuming = true;
    this.session.consume(this.unconsumed);
    this.unconsumed = 0;
  }

  private note(type: number, batch: Uint8Array, at: number): void {
    const codec = codecs[type];
    const raw = batch.slice(bodyStart(batch, at), at + readU32(batch, at));
    this.received.push({
      raw,
      type: typeName(type),
      code: readU32(batch, at + OFFSET.code),
      line: readU32(batch, at + OFFSET.line),
      sequence: readU53(batch, at + OFFSET.sequence),
      generation: readU32(batch, at + OFFSET.generation),
      flags: batch[at + OFFSET.flags]!,
      body: codec ? '' : text.decode(raw),
      fields: codec ? { ...(payload.readPayload(codec, batch, at) as Record<string, unknown>) } : {},
    });
  }

  /** Returns and clears the recorded messages, either all or only those of one type. */
  take(type?: string): Received[] {
    const taken = this.received.filter((each) => type === undefined || each.type === type);
    const rest = this.received.filter((each) => type !== undefined && each.type !== type);
    this.received.splice(0, this.received.length, ...rest);
    return taken;
  }

  request(
    code: number,
    request: number,
    options: Partial<Omit<payload.Request, 'params'>> & { params?: unknown } = {},
  ): void {
    const fields = { ...options, request, params: encodeParams(options.params) };
    this.session.send({ type: Type.REQUEST, code }, payload.request.encode(fields));
  }

  cancel(request: number, code = 0): void {
    this.session.send({ type: Type.CANCEL, code }, payload.cancel.encode({ request }));
  }

  offer(...codes: number[]): void {
    this.session.send({ type: Type.OFFER }, payload.offer.encode({ codes, ranges: [] }));
  }

  withdraw(...codes: number[]): void {
    this.session.send({ type: Type.WITHDRAW }, payload.offer.encode({ codes, ranges: [] }));
  }

  /** Answers a received REQUEST or PROBE. */
  answer(request: Received, type: number = Type.ACCEPTED, bytes?: Uint8Array): void {
    const { code, line, generation } = request;
    this.session.send({ type, code, line, generation }, bytes);
  }

  refuse(request: Received, code = 'REFUSED', message = 'no'): void {
    this.answer(request, Type.REFUSED, payload.refused.encode({ code, message, retryable: false }));
  }

  end(request: Received, fields: { code?: string; message?: string; exit?: number } = {}): void {
    this.answer(request, Type.END, payload.end.encode({ code: 'COMPLETED', ...fields }));
  }

  respond(
    request: Received,
    body: string,
    options: Partial<Meta> & { final?: boolean; json?: boolean; removed?: boolean } = {},
  ): void {
    const { code, line, generation } = request;
    const { final, json, removed, ...metaFields } = options;
    const meta = encodeMeta(metaFields);
    const bytes = new TextEncoder().encode(body);
    const length = HEADER_BYTES + meta.length + bytes.length;
    const at = this.session.reserveData(length);
    if (at < 0) throw new Error('no credit');
    const flags = (final ? Flag.FINAL : 0) | (json ? Flag.JSON : 0) | (removed ? Flag.REMOVED : 0);
    const { target } = this.session;
    writeHeader(target, at, length, { type: Type.RESPONSE, code, line, generation, flags, metaLength: meta.length });
    target.set(meta, at + HEADER_BYTES);
    target.set(bytes, at + HEADER_BYTES + meta.length);
  }
}

/** Takes a peer's ACCEPTED. Returns the epoch, and the sequence number that precedes the first live response. */
export function acceptance(peer: RawPeer): { epoch: Uint8Array; start: number } {
  const { fields, sequence } = peer.take('ACCEPTED')[0]!;
  return { epoch: fields.epoch as Uint8Array, start: sequence };
}

export const noHandlers: Handlers = { send: new Map(), return: new Map(), probe: new Map(), application: new Map() };

/** Validates a configuration and applies the defaults, as the dispatcher does at startup. */
export function configure(services: object[], more: object = {}): Configuration {
  // A simulated stop that uses up its drain costs real time too.
  const file = { listen: [ADDRESS], drain: '5s', ...more, services };
  const bytes = new TextEncoder().encode(JSON.stringify(file));
  const readContract = (path: string) => readFileSync(path, 'utf8');
  return parseConfiguration(bytes, { baseDirectory: '/', moduleExists: () => true, readContract }).configuration;
}

/** The dispatcher core on an in-memory network with a virtual clock. */
export class MemoryDispatcher {
  readonly runtime = new MemoryRuntime();
  readonly network = new MemoryNetwork(this.runtime);
  /** Simulated disk that survives restarts. Used only if the configuration has a `dataDirectory`. */
  readonly disk = new SimulatedDisk(this.runtime.random, (ms, run) =>
    this.runtime.timers.start(new Timer({ onTimer: run }), Math.ceil(ms)),
  );
  date = 1_700_000_000_000;
  /** The dispatcher to which subscribers connect. */
  dispatcher!: Dispatcher;

  /** The class that `start` instantiates. `sim/non-owner.test.ts` replaces it with `MemoryCluster`. */
  static topology = MemoryDispatcher;

  constructor(
    public configuration: Configuration,
    readonly handlers: Handlers,
  ) {}

  static async start(
    services: object[],
    more: object = {},
    handlers: Handlers = noHandlers,
  ): Promise<MemoryDispatcher> {
    const made = new MemoryDispatcher.topology(configure(services, more), handlers);
    await made.launch();
    return made;
  }

  protected async launch(): Promise<void> {
    this.dispatcher = new Dispatcher(this.options(this.configuration));
    await this.dispatcher.start();
  }

  protected options(configuration: Configuration): DispatcherOptions {
    const { heartbeat, livenessFactor, patience = 0, maxMessageBytes, receiveWindow } = configuration.session;
    const context = this.runtime.context(
      { heartbeat, livenessFactor, patience, maxMessage: maxMessageBytes, receiveWindow },
      'dispatcher',
    );
    const { network: transport, handlers } = this;
    const store = configuration.dataDirectory === undefined ? {} : { store: this.disk.attach() };
    const date = () => this.date;
    const more = { date, readQueueOptions, credentials: new Credentials(), daemon: {}, ...store };
    return { context, transport, configuration, handlers, log: silentLog, adminToken: ADMIN_TOKEN, ...more };
  }

  /** The dispatcher that subscribes at providers and stores the queues. */
  get owner(): Dispatcher {
    return this.dispatcher;
  }

  /** The transport through which providers connect to `ADDRESS`. */
  get providerNetwork(): Transport {
    return this.network;
  }

  /** The dispatcher's side of the sessions with providers and subscribers. */
  get sessions(): Peer[] {
    return [...this.dispatcher.peers.values()];
  }

  reload(configuration: Configuration, handlers: Handlers = noHandlers): ReloadReport {
    return this.dispatcher.reload(configuration, handlers);
  }

  /** Simulates a crash and a restart of the dispatcher. */
  async restart(): Promise<void> {
    this.network.cut(ADDRESS);
    this.network.forget(ADDRESS);
    await this.runtime.settle();
    this.disk.crash();
    this.owner.queues.committer.close();
    for (const { queue } of this.owner.queues.all()) queue.stopTimers();
    await this.launch();
    await this.runtime.settle();
  }

  async peer(limits: Partial<SessionLimits> = {}, token = ''): Promise<RawPeer> {
    const peer = new RawPeer(this.runtime, this.network, ADDRESS, limits, token);
    await this.runtime.settle();
    return peer;
  }

  /** Connects a peer that will offer service codes. */
  async providerPeer(limits: Partial<SessionLimits> = {}, token = ''): Promise<RawPeer> {
    const peer = new RawPeer(this.runtime, this.providerNetwork, ADDRESS, limits, token);
    await this.runtime.settle();
    return peer;
  }

  /** Connects a peer that offers the given service codes. */
  async provider(...codes: number[]): Promise<RawPeer> {
    const provider = await this.providerPeer();
    provider.offer(...codes);
    await this.runtime.settle();
    return provider;
  }

  settle(): Promise<void> {
    return this.runtime.settle();
  }

  advance(ms: number): Promise<void> {
    return this.runtime.advance(ms);
  }

  /** Returns the counts that must all be zero when there are no subscriptions (rule 12). */
  leftovers({ core, registry, peers } = this.dispatcher): typeof nothing {
    return {
      streams: registry.streamCount,
      lines: core.lines.size,
      filters: core.filters.size,
      orphans: [...registry.allServices()].reduce((sum, service) => sum + service.unserved.size, 0),
      subscribers: [...registry.allServices()].reduce((sum, service) => sum + service.subscribers, 0),
      requests: [...peers.values()].reduce((sum, peer) => sum + peer.requests.size, 0),
      outboxes: [...peers.values()].reduce((sum, peer) => sum + peer.outbox.bytes, 0),
    };
  }
}

export const nothing = { streams: 0, lines: 0, filters: 0, orphans: 0, subscribers: 0, requests: 0, outboxes: 0 };
