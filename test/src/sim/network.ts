import {
  isData,
  type Link,
  type LinkEvents,
  type Listener,
  OFFSET,
  readU32,
  type Transport,
  TrunklineError,
  Type,
} from '@trunkline/proto/internal';
import type { Dice, SimProcess, SimulatedRuntime } from '../support/simulated-runtime.js';

/** Observes all traffic on the simulated network. */
export interface Tap {
  sent(wire: Wire, toAcceptor: boolean, batch: Uint8Array): void;
  delivered(wire: Wire, toAcceptor: boolean, batch: Uint8Array): void;
  /** Called when a batch of an open session is lost or duplicated while the connection stays open. */
  damaged(wire: Wire, toAcceptor: boolean): void;
}

/** Network latency, jitter and reconnect interval, in milliseconds. */
export interface NetworkTimes {
  readonly delay: number;
  readonly jitter: number;
  readonly redial: number;
}

/** One direction of a connection. Batches stay in order. */
class Direction {
  readonly queue: { readonly batch: Uint8Array; readonly at: number }[] = [];
  lastAt = 0;
  /** Extra latency for each batch, in milliseconds. */
  spike = 0;
  /**
   * Damage to apply to the next eligible batch. A connection gets only one kind, so that a loss and a duplicate cannot
   * cancel out.
   */
  damage: 'none' | 'loss' | 'double' = 'none';
  damages = 0;
}

/** A connection between a connecting process and a listening process. */
export class Wire {
  readonly toAcceptor = new Direction();
  readonly toDialler = new Direction();
  open = true;
  /** True once the listener's transport knows that the connection is broken. */
  refused = false;
  /** The listener's link to the connecting peer. */
  accepted: AcceptedLink | undefined;
  /** Time at which a batch was first lost or duplicated on this connection. */
  damagedAt: number | undefined;

  constructor(
    readonly id: number,
    readonly dialled: OutgoingLink,
    readonly listener: SimListener,
  ) {}

  get dialler(): SimProcess {
    return this.dialled.process;
  }

  get acceptor(): SimProcess {
    return this.listener.process;
  }

  direction(toAcceptor: boolean): Direction {
    return toAcceptor ? this.toAcceptor : this.toDialler;
  }
}

export class AcceptedLink implements Link {
  closed = false;
  readonly label: string;

  constructor(readonly wire: Wire) {
    this.label = `${wire.listener.address}#${wire.id}`;
  }

  get isWebSocket(): boolean {
    return this.wire.listener.network.pages.has(this.wire.dialler);
  }

  send(batch: Uint8Array): void {
    const { wire } = this;
    const { network, events, process } = wire.listener;
    if (this.closed || !process.alive) return;
    network.tap.sent(wire, false, batch);
    if (wire.open) network.send(wire, false, batch);
    else if (wire.refused) {
      // Like a ZeroMQ ROUTER with `mandatory`, report the failure right after the send call.
      network.world.later(
        0,
        () => {
          if (!this.closed) events.onDown?.(this, 'unreachable');
          events.onStepEnd?.();
        },
        process,
      );
    }
  }

  close(): void {
    this.closed = true;
    if (this.wire.accepted === this) this.wire.accepted = undefined;
  }
}

export class OutgoingLink implements Link {
  wire: Wire | undefined;
  closed = false;
  private up = false;

  constructor(
    private readonly network: Network,
    readonly process: SimProcess,
    readonly label: string,
    readonly events: LinkEvents,
  ) {
    this.redial(1);
  }

  redial(pause: number): void {
    this.network.world.later(pause, () => this.attempt(), this.process);
  }

  private attempt(): void {
    if (this.closed || this.wire !== undefined) return;
    const wire = this.network.connect(this);
    if (wire === undefined) {
      this.redial(this.network.pause());
      return;
    }
    this.wire = wire;
    this.up = true;
    this.events.onUp?.(this);
    this.events.onStepEnd?.();
  }

  /** Called when the transport detects that the connection is broken. */
  down(wire: Wire, reason: string): void {
    if (this.closed || this.wire !== wire) return;
    this.wire = undefined;
    this.up = false;
    this.redial(this.network.pause());
    this.events.onDown?.(this, reason);
    this.events.onStepEnd?.();
  }

  send(batch: Uint8Array): void {
    const { wire, network } = this;
    if (!this.up || wire === undefined || !this.process.alive) return;
    network.tap.sent(wire, true, batch);
    if (wire.open) network.send(wire, true, batch);
  }

  close(): void {
    this.closed = true;
    if (this.wire !== undefined) this.network.finish(this.wire);
    this.wire = undefined;
  }
}

export class SimListener implements Listener {
  constructor(
    readonly network: Network,
    readonly process: SimProcess,
    readonly address: string,
    readonly events: LinkEvents,
  ) {}

  async close(): Promise<void> {
    this.network.unlisten(this);
  }
}

/** The simulated network, with broken connections, partitions, and lost or duplicated batches. */
export class Network {
  readonly wires = new Set<Wire>();
  /** The processes that connect by WebSocket, with the speed of their links towards them in bytes per millisecond. */
  readonly pages = new Map<SimProcess, number>();
  private readonly listeners = new Map<string, SimListener>();
  /** Pairs of processes that cannot reach each other. Stored by name, so that a partition survives restarts. */
  private readonly blocked = new Set<string>();
  /** Broken connections whose ends have not detected the break yet. */
  private readonly unnoticed = new Set<Wire>();
  private wireCount = 0;
  private readonly dice: Dice;

  constructor(
    readonly world: SimulatedRuntime,
    private readonly times: NetworkTimes,
    readonly tap: Tap,
  ) {
    this.dice = world.dice;
  }

  transport(process: SimProcess): Transport {
    process.onDeath = () => this.died(process);
    return {
      listen: async (address, events) => {
        // A process that was killed while it was starting never binds its address.
        if (!process.alive) return new Promise(() => {});
        if (this.listeners.has(address)) throw new TrunklineError('ADDRESS_IN_USE', address);
        const listener = new SimListener(this, process, address, events);
        this.listeners.set(address, listener);
        return listener;
      },
      dial: (address, events) => new OutgoingLink(this, process, address, events),
    };
  }

  pause(): number {
    return this.dice.between(this.times.redial / 2, this.times.redial * 1.5);
  }

  connect(dialled: OutgoingLink): Wire | undefined {
    const listener = this.listeners.get(dialled.label);
    // A connection to a paused process succeeds, because the kernel accepts it.
    if (listener === undefined || this.isBlocked(dialled.process, listener.process)) return undefined;
    const wire = new Wire(++this.wireCount, dialled, listener);
    this.wires.add(wire);
    return wire;
  }

  send(wire: Wire, toAcceptor: boolean, batch: Uint8Array): void {
    const direction = wire.direction(toAcceptor);
    let copies = 1;
    if (direction.damage !== 'none' && isCounted(batch)) {
      if (direction.damage === 'loss') copies = 0;
      else if (isControlOnly(batch)) copies = 2;
      if (copies !== 1) {
        direction.damage = 'none';
        direction.damages++;
        wire.damagedAt ??= this.world.now;
        this.tap.damaged(wire, toAcceptor);
        this.world.trace(`net ${copies === 0 ? 'loses' : 'doubles'} a batch on wire ${wire.id}`);
      }
    }
    for (let copy = 0; copy < copies; copy++) {
      const delay = this.times.delay + Math.floor(this.dice.next() * this.times.jitter) + direction.spike;
      const speed = (toAcceptor ? undefined : this.pages.get(wire.dialler)) ?? Infinity;
      const at = Math.max(direction.lastAt, this.world.now + delay) + Math.ceil(batch.length / speed);
      direction.lastAt = at;
      direction.queue.push({ batch, at });
      this.wake(wire, toAcceptor, at);
    }
  }

  private wake(wire: Wire, toAcceptor: boolean, at: number): void {
    const receiver = toAcceptor ? wire.acceptor : wire.dialler;
    this.world.later(at - this.world.now, () => this.deliver(wire, toAcceptor), receiver);
  }

  private deliver(wire: Wire, toAcceptor: boolean): void {
    const { queue } = wire.direction(toAcceptor);
    if (queue.length === 0 || queue[0]!.at > this.world.now) return;
    if (this.isBlocked(wire.dialler, wire.acceptor)) return;
    const events = toAcceptor ? wire.listener.events : wire.dialled.events;
    while (queue.length > 0 && queue[0]!.at <= this.world.now) {
      // Copy the batch only on delivery, which exposes a sender that modifies a buffer after sending it.
      const batch = queue.shift()!.batch.slice();
      // Drop the remaining batches of a connection that the client has abandoned.
      if (!toAcceptor && wire.dialled.wire !== wire) continue;
      this.tap.delivered(wire, toAcceptor, batch);
      if (toAcceptor) {
        wire.accepted ??= new AcceptedLink(wire);
        events.onBatch(wire.accepted, batch);
      } else events.onBatch(wire.dialled, batch);
    }
    events.onStepEnd?.();
  }

  /**
   * Breaks a connection. The fraction `kept` of the batches in flight still arrives, and both ends detect the break
   * `notice` ms later.
   */
  break(wire: Wire, notice: number, kept = this.dice.next()): void {
    if (!wire.open) return;
    wire.open = false;
    this.wires.delete(wire);
    let last = this.world.now;
    for (const direction of [wire.toAcceptor, wire.toDialler]) {
      direction.queue.length = Math.ceil(direction.queue.length * kept);
      if (direction.queue.length > 0) last = Math.max(last, direction.queue.at(-1)!.at);
    }
    const wait = last - this.world.now;
    this.unnoticed.add(wire);
    this.world.later(wait + notice, () => this.notice(wire));
  }

  private notice(wire: Wire): void {
    if (!this.unnoticed.delete(wire)) return;
    this.world.later(0, () => wire.dialled.down(wire, 'connection lost'), wire.dialler);
    this.world.later(0, () => this.suspect(wire), wire.acceptor);
  }

  /** Notifies the listener, after a short delay, that one of its peers may have disconnected. */
  private suspect(wire: Wire): void {
    wire.refused = true;
    const { events, process } = wire.listener;
    this.world.later(
      20,
      () => {
        events.onSuspect?.();
        events.onStepEnd?.();
      },
      process,
    );
  }

  /** Closes a connection gracefully. Batches that were already sent still arrive. */
  finish(wire: Wire): void {
    this.break(wire, 1, 1);
  }

  unlisten(listener: SimListener): void {
    if (this.listeners.get(listener.address) === listener) this.listeners.delete(listener.address);
    for (const wire of [...this.wires]) if (wire.listener === listener) this.finish(wire);
  }

  private died(process: SimProcess): void {
    for (const listener of [...this.listeners.values()]) {
      if (listener.process === process) this.listeners.delete(listener.address);
    }
    for (const wire of [...this.wires]) {
      // Peers notice a process crash immediately, and a machine crash only after a delay.
      if (wire.dialler === process || wire.acceptor === process) {
        this.break(wire, this.dice.chance(0.7) ? 1 : this.dice.between(100, 4000));
      }
    }
  }

  isBlocked(one: SimProcess, other: SimProcess): boolean {
    return this.blocked.size > 0 && this.blocked.has(pairOf(one.name, other.name));
  }

  /** Blocks all traffic between two processes until `unblock`. */
  block(one: string, other: string): void {
    this.blocked.add(pairOf(one, other));
  }

  /** Ends a partition. The blocked batches arrive, or with `reset` the connections break instead. */
  unblock(one: string, other: string, reset: boolean): void {
    if (!this.blocked.delete(pairOf(one, other))) return;
    for (const wire of [...this.wires]) {
      if (pairOf(wire.dialler.name, wire.acceptor.name) !== pairOf(one, other)) continue;
      if (reset) this.break(wire, 1, 0);
      else {
        this.wake(wire, true, this.world.now);
        this.wake(wire, false, this.world.now);
      }
    }
  }

  /** Repairs all network faults. */
  heal(): void {
    for (const pair of [...this.blocked]) {
      const [one, other] = pair.split('|');
      this.unblock(one!, other!, this.dice.chance(0.5));
    }
    // The delay gives batches in flight time to arrive.
    for (const wire of this.unnoticed) this.world.later(500, () => this.notice(wire));
    for (const wire of this.wires) {
      for (const direction of [wire.toAcceptor, wire.toDialler]) {
        direction.spike = 0;
        direction.damage = 'none';
      }
    }
  }
}

function pairOf(one: string, other: string): string {
  return one < other ? `${one}|${other}` : `${other}|${one}`;
}

/** Whether the session layer counts a batch, and so detects its loss or duplication. */
function isCounted(batch: Uint8Array): boolean {
  const type = batch[OFFSET.type]!;
  return type !== Type.HELLO && type !== Type.WELCOME && type !== Type.RESET && type !== Type.BYE;
}

function isControlOnly(batch: Uint8Array): boolean {
  for (let at = 0; at < batch.length; at += readU32(batch, at)) if (isData(batch[at + OFFSET.type]!)) return false;
  return true;
}
