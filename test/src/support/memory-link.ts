import {
  type Clock,
  defaultSessionLimits,
  Flusher,
  type Link,
  type LinkEvents,
  type Listener,
  type Random,
  type SessionContext,
  type SessionLimits,
  Timer,
  Timers,
  type Transport,
  TrunklineError,
  Turns,
} from '@trunkline/proto/internal';

/** Seeded random number generator (mulberry32). */
export class SeededRandom implements Random {
  constructor(private state = 1) {}

  next(): number {
    this.state = (this.state + 0x6d2b79f5) | 0;
    let mixed = Math.imul(this.state ^ (this.state >>> 15), 1 | this.state);
    mixed = (mixed + Math.imul(mixed ^ (mixed >>> 7), 61 | mixed)) ^ mixed;
    return ((mixed ^ (mixed >>> 14)) >>> 0) / 4294967296;
  }

  bytes(length: number): Uint8Array {
    return Uint8Array.from({ length }, () => Math.floor(this.next() * 256));
  }
}

/**
 * Runs a generator, and lets the event loop turn at each `yield`. An async function would cost several times as much,
 * because node:test tracks every promise.
 */
export function runInTurns(steps: Generator<void>): Promise<void> {
  return new Promise((resolve, reject) => {
    const turn = () => {
      try {
        if (steps.next().done) resolve();
        else setImmediate(turn);
      } catch (error) {
        reject(error);
      }
    };
    turn();
  });
}

/**
 * A virtual clock and a task queue for tests without sockets. A batch is never delivered synchronously within the call
 * that sends it.
 */
export class MemoryRuntime {
  /** Remote address that new connections report. */
  remoteAddress: string | undefined = undefined;
  /** If set, new connections are WebSockets that carry this many bytes per second towards the client. */
  pageSpeed: number | undefined = undefined;
  time = 1000;
  readonly clock: Clock = { now: () => this.time };
  readonly timers = new Timers(this.clock);
  readonly random = new SeededRandom();
  /** Network latency of a batch, in virtual milliseconds. */
  latency = 0;
  /** Callback for every sent batch, with the label of the sending link. */
  tap: (label: string, batch: Uint8Array) => void = () => {};
  private queue: (() => void)[] = [];
  private processes = 0;

  later(run: () => void): void {
    this.queue.push(run);
  }

  /** Schedules a task after the network latency. */
  arrive(run: () => void): void {
    if (this.latency === 0) this.later(run);
    else this.timers.start(new Timer({ onTimer: run }), this.latency);
  }

  /** Creates the session context of a new simulated process. */
  context(limits: Partial<SessionLimits> = {}, name = `process-${++this.processes}`): SessionContext {
    return {
      clock: this.clock,
      timers: this.timers,
      random: this.random,
      flusher: new Flusher((run) => this.later(run)),
      turns: new Turns(this.clock, this.timers),
      identity: { instance: this.random.bytes(16), name },
      limits: { ...defaultSessionLimits, ...limits },
    };
  }

  /** Runs queued tasks and pending promises until there is no more work. */
  settle(): Promise<void> {
    return runInTurns(this.settling());
  }

  /** Advances the virtual clock by `ms`, and settles after each timer deadline. */
  advance(ms: number): Promise<void> {
    return runInTurns(this.advancing(this.time + ms));
  }

  private *settling(): Generator<void> {
    for (let quiet = 0; quiet < 2; quiet++) {
      while (this.queue.length > 0) {
        const queue = this.queue;
        this.queue = [];
        for (const run of queue) run();
        quiet = 0;
      }
      yield;
    }
  }

  private *advancing(end: number): Generator<void> {
    yield* this.settling();
    for (;;) {
      const next = this.timers.nextDeadline();
      if (next === undefined || next > end) break;
      this.time = Math.max(this.time, next);
      this.timers.advance();
      yield* this.settling();
    }
    // A handler may have advanced the clock beyond `end`.
    this.time = Math.max(this.time, end);
    this.timers.advance();
    yield* this.settling();
  }
}

/** One end of an in-memory connection. Batches are copied when they are sent. */
export class MemoryLink implements Link {
  private static created = 0;
  /** Orders links by the time of their creation. */
  readonly serial = MemoryLink.created++;
  peer: MemoryLink | undefined;
  closed = false;
  /** Set while nothing listens at the dialed address. */
  trouble = '';
  /** While true, sent batches are silently dropped. */
  dropping = false;
  /** Whether the runtime's latency applies to sent batches. */
  hasLatency = true;
  private delayed: Uint8Array[] | undefined = undefined;
  /** Number of batches sent while the link was up. */
  sent = 0;

  /** Number of bytes sent while the link was up. */
  bytes = 0;
  bytesPerSecond: number;
  /** Time at which the batches sent so far have been transmitted. */
  private busyUntil = 0;

  readonly remoteAddress: string | undefined;
  readonly isWebSocket: boolean;

  constructor(
    private readonly world: MemoryRuntime,
    readonly label: string,
    readonly events: LinkEvents,
    private readonly accepted = false,
  ) {
    this.remoteAddress = accepted ? world.remoteAddress : undefined;
    this.isWebSocket = accepted && world.pageSpeed !== undefined;
    this.bytesPerSecond = (accepted && world.pageSpeed) || Infinity;
  }

  send(batch: Uint8Array): void {
    const { peer } = this;
    if (peer === undefined || this.dropping) return;
    this.sent++;
    if (this.delayed !== undefined) {
      this.delayed.push(batch.slice());
      return;
    }
    const copy = batch.slice();
    this.world.tap(this.label, copy);
    this.bytes += copy.length;
    const { world } = this;
    const onTimer = () =>
      world[this.hasLatency ? 'arrive' : 'later'](() => {
        if (peer.peer === this) peer.receive(copy);
      });
    if (this.bytesPerSecond === Infinity) onTimer();
    else {
      this.busyUntil = Math.max(this.busyUntil, world.time) + (copy.length * 1000) / this.bytesPerSecond;
      world.timers.start(new Timer({ onTimer }), this.busyUntil - world.time);
    }
  }

  /** Buffers sent batches until `resume`, which simulates a busy or paused process. */
  pause(): void {
    this.delayed = [];
  }

  resume(): void {
    const delayed = this.delayed ?? [];
    this.delayed = undefined;
    for (const batch of delayed) this.send(batch);
  }

  private receive(batch: Uint8Array): void {
    if (!this.closed) {
      this.events.onBatch(this, batch);
      this.events.onStepEnd?.();
    } else if (this.accepted && this.peer !== undefined) {
      // The listener closed its end but the peer is still connected, so the peer appears on a new link without a
      // session.
      const renewed = new MemoryLink(this.world, this.label, this.events, true);
      renewed.peer = this.peer;
      this.peer.peer = renewed;
      this.peer = undefined;
      renewed.receive(batch);
    }
  }

  close(): void {
    this.closed = true;
  }

  /** Breaks the connection. Batches in flight are lost, and both ends get `onDown`. */
  cut(): void {
    const { peer } = this;
    if (peer === undefined) return;
    this.peer = undefined;
    peer.peer = undefined;
    this.world.later(() => {
      for (const end of [peer, this]) if (!end.closed) end.events.onDown?.(end, 'cut');
    });
  }
}

/** Creates two connected links, for tests that construct sessions directly. */
export function memoryPair(world: MemoryRuntime, left: LinkEvents, right: LinkEvents): [MemoryLink, MemoryLink] {
  const pair: [MemoryLink, MemoryLink] = [new MemoryLink(world, 'left', left), new MemoryLink(world, 'right', right)];
  pair[0].peer = pair[1];
  pair[1].peer = pair[0];
  return pair;
}

interface OutgoingLink {
  readonly link: MemoryLink;
  readonly address: string;
  /** Address of the listener that accepts the link. */
  readonly backend: string;
}

/** An in-memory transport. An outgoing link connects as soon as a listener exists at its address. */
export class MemoryNetwork implements Transport {
  private readonly listeners = new Map<string, LinkEvents>();
  private outgoing: OutgoingLink[] = [];

  constructor(
    private readonly world: MemoryRuntime,
    private readonly hasLatency = true,
  ) {}

  async listen(address: string, events: LinkEvents): Promise<Listener> {
    if (this.listeners.has(address)) throw new TrunklineError('ADDRESS_IN_USE', address);
    this.listeners.set(address, events);
    for (const entry of this.at(address)) this.connect(entry);
    const close = async () => {
      this.listeners.delete(address);
      // Cut the connections later, so that batches already sent still arrive.
      this.world.later(() => this.cut(address));
    };
    return { address, close };
  }

  /** @param backend Another listener to which the connection is passed, as by a load balancer at `address`. */
  dial(address: string, events: LinkEvents, backend = address): Link {
    const entry = { link: new MemoryLink(this.world, address, events), address, backend };
    this.outgoing.push(entry);
    if (this.listeners.has(address)) this.connect(entry);
    else entry.link.trouble = 'no connection';
    return entry.link;
  }

  /** Does nothing, because an in-memory network holds no resources. */
  async close(): Promise<void> {}

  /** Breaks all connections to an address and drops the batches in flight. The links stay down until `restore`. */
  cut(address: string): void {
    for (const { link } of this.at(address)) link.cut();
  }

  restore(address: string): void {
    if (!this.listeners.has(address)) return;
    for (const entry of this.at(address)) if (entry.link.peer === undefined) this.connect(entry);
  }

  /** Removes a listener without closing its connections, as if its process had crashed. */
  forget(address: string): void {
    this.listeners.delete(address);
  }

  /** Returns the client ends of the connections to an address. */
  links(address: string): MemoryLink[] {
    return this.at(address).map(({ link }) => link);
  }

  private at(address: string): OutgoingLink[] {
    this.outgoing = this.outgoing.filter(({ link }) => !link.closed);
    return this.outgoing.filter((entry) => entry.address === address);
  }

  private connect({ link, address, backend }: OutgoingLink): void {
    const events = this.listeners.get(backend);
    if (events === undefined) return;
    const accepted = new MemoryLink(this.world, `from ${address}`, events, true);
    for (const end of [link, accepted]) end.hasLatency = this.hasLatency;
    link.trouble = '';
    link.peer = accepted;
    accepted.peer = link;
    this.world.later(() => {
      if (!link.closed && link.peer === accepted) link.events.onUp?.(link);
    });
  }
}
