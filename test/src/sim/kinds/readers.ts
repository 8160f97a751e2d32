// Applications that read one stream each, and compare what they see with its source.
import type { Client, Message, SubscribeOptions, Subscription } from '@trunkline/subscriber/core';
import type { SimProcess } from '../../support/simulated-runtime.js';
import { LATE, type Model, PROPAGATION, type Versions } from './model.js';
import { CODES, declaresEvents, type Kind } from './scenario.js';
import type { KindSimulation } from './simulation.js';
import { KEYS } from './sources.js';

/**
 * - A `fast` reader keeps up.
 * - A `slow` one needs three times as long for a message as a busy source does.
 * - A `recorder` pauses for longer than a reader may be late, and has `overflow: 'disconnect'`.
 * - A `page` is behind a link that carries a third of a busy source's data.
 */
export const PACES = ['fast', 'slow', 'recorder', 'page'] as const;
export type Pace = (typeof PACES)[number];

const SLOW_WORK = 300;
const RECORDER_PAUSE = 7000;
/** The time in which a thin link carries the 64 KiB that are sent before its speed is known. */
export const IN_LINK = 4500;
/** How late a reader's own pace can make it. A slow reader works off one version of each key after a skip. */
const LAGS: Record<Pace, number> = {
  fast: 0,
  slow: LATE + (KEYS.length + 1) * SLOW_WORK,
  recorder: Infinity,
  page: LATE + IN_LINK,
};

export interface Seat {
  readonly name: string;
  readonly kind: Kind;
  readonly pace: Pace;
  readonly tier: number;
  readonly process: SimProcess;
  readonly client: Client;
}

const versionOf = (message: Message) => (message.json() as { version: number }).version;

export abstract class Reader {
  state = 'pending';
  protected liveSince = Infinity;
  protected readonly model: Model;
  protected readonly source: Versions;
  private messages = 0;

  constructor(
    protected readonly sim: KindSimulation,
    readonly seat: Seat,
  ) {
    this.model = sim.model;
    this.source = sim.sources.versions[seat.kind];
  }

  /** Called after each step of the reader's process, and at intervals. */
  check(): void {}

  /** Whether the reader has everything that the source holds. */
  abstract get isUpToDate(): boolean;

  protected trace(what: string): void {
    this.sim.world.trace(`${this.seat.name} ${what}`);
  }

  protected setState(state: string, reason = ''): void {
    this.trace(`is ${state} ${reason}`);
    this.state = state;
    this.liveSince = state === 'live' ? Math.min(this.liveSince, this.model.now()) : Infinity;
  }

  /** Subscribes with a handler or with a loop. */
  protected subscribe(receive: (message: Message) => void): Subscription {
    const { client, kind, pace } = this.seat;
    const { world } = this.sim;
    const options: SubscribeOptions = pace === 'recorder' ? { overflow: 'disconnect' } : {};
    const handle = (message: Message) => {
      receive(message);
      return this.work();
    };
    const hasLoop = world.dice.chance(0.5);
    const subscription = client.subscribe(CODES[kind], options, hasLoop ? undefined : handle);
    const loop = async () => {
      for await (const message of subscription) await handle(message);
    };
    // The listener of `end` judges the error.
    if (hasLoop) loop().catch(() => {});
    subscription.on('error', () => {});
    return subscription;
  }

  private work(): Promise<void> | undefined {
    const { pace, process } = this.seat;
    const pauses = pace === 'recorder' && this.messages++ % 200 === 20;
    const time = pace === 'slow' ? SLOW_WORK : pauses ? RECORDER_PAUSE : 0;
    if (pauses) this.model.count('pauses of recorders');
    return time === 0 ? undefined : new Promise((resolve) => this.sim.world.later(time, resolve, process));
  }
}

/** A reader of the value or of the table. */
abstract class StateReader extends Reader {
  protected abstract readonly view: ReadonlyMap<string, number>;

  protected get lag(): number {
    return LAGS[this.seat.pace] + PROPAGATION + this.model.linkLag;
  }

  get isUpToDate(): boolean {
    return this.source.outdated(this.view, this.model.now(), false) === undefined;
  }

  protected compare(mayLack: (horizon: number) => boolean): void {
    const { model, seat } = this;
    const horizon = model.horizon(this.lag);
    const what = this.source.outdated(this.view, horizon, mayLack(horizon));
    if (what !== undefined) model.fail('current', `${seat.name} is live with ${what}`);
    model.count(`live views compared: ${seat.kind}`);
  }
}

/** `client.table` must be complete at every moment at which it is live. */
export class TableReader extends StateReader {
  protected readonly view = new Map<string, number>();

  constructor(sim: KindSimulation, seat: Seat) {
    super(sim, seat);
    const table = seat.client.table(CODES.table, undefined, { decode: versionOf });
    table.on('error', (error) => sim.world.fail(error));
    table.on('status', (status, reason) => this.setState(status, reason));
    table.on('change', (keys) => {
      for (const key of keys) {
        if (table.has(key)) this.view.set(key, table.get(key)!);
        else this.view.delete(key);
      }
      this.trace(`has ${[...this.view].join(' ')}`);
    });
  }

  override check(): void {
    if (this.state === 'live') this.compare(() => false);
  }
}

/** Applies the messages of `subscribe` to a map. After any gap but that of a skip, it subscribes to a table again. */
export class MapReader extends StateReader {
  protected view = new Map<string, number>();
  private hasGap = false;

  constructor(sim: KindSimulation, seat: Seat) {
    super(sim, seat);
    this.open();
  }

  private open(): void {
    const { model, seat, sim } = this;
    const view = new Map<string, number>();
    this.view = view;
    const subscription = this.subscribe((message) => this.view === view && this.receive(message));
    subscription.on('state', (state) => this.view === view && this.setState(state));
    subscription.on('end', ({ code }) => this.view === view && model.fail('recovery', `${seat.name} got ${code}`));
    subscription.on('gap', ({ reason, count }) => {
      if (this.view !== view) return;
      this.trace(`has a gap of ${count}: ${reason}`);
      this.hasGap = true;
      const isSkip = reason === 'skipped';
      const maySkip = seat.pace === 'slow' || seat.pace === 'page';
      // A skip without a count reports the responses that were replaced during a disconnection, and needs that cause.
      if (isSkip && count > 0 && seat.pace === 'recorder') model.fail('every value', `${seat.name} has skipped`);
      if (!(isSkip && maySkip) && model.isCalmSince(model.now() - this.backlog))
        model.fail('causes', `${seat.name} has a gap without a cause`);
      if (isSkip) return model.count(`skips: ${seat.pace} ${seat.kind}`);
      if (seat.kind === 'value') return;
      this.view = new Map();
      this.setState('pending');
      void subscription.close();
      sim.world.later(1000, () => this.open(), seat.process);
    });
  }

  /** The longest time between an event and its arrival at the application. */
  private get backlog(): number {
    return this.seat.pace === 'recorder' ? RECORDER_PAUSE + PROPAGATION : this.lag;
  }

  private receive(message: Message): void {
    const { view, model, seat } = this;
    const previous = view.get(message.key);
    const version = message.removed ? undefined : versionOf(message);
    this.trace(`gets version ${version} of "${message.key}"`);
    if (version === undefined) view.delete(message.key);
    else view.set(message.key, version);
    if (seat.kind === 'value' && previous !== undefined && model.isCalmSince(this.source.timeOf(previous))) {
      if (version !== previous + 1 && !this.hasGap)
        model.fail('every value', `${seat.name} got version ${version} after ${previous} without a gap`);
      model.count(`consecutive values: ${seat.pace}`);
    }
    this.hasGap = false;
  }

  override check(): void {
    // A status can precede the messages that it announces, and a new stream is live while its first run loads.
    if (this.model.now() - this.liveSince <= this.lag) return;
    this.compare((horizon) => this.liveSince > horizon || !this.sim.sources.hadLoaded(this.seat.kind, horizon));
  }
}

/** Every hole in the numbers of the events needs a gap, and every gap needs a cause. */
export class EventReader extends Reader {
  /** The last event received or, if the service declares events, the last one before the reader was live. */
  private position: number | undefined;
  /** The newest event at the time of the last gap. */
  private toldUpTo = 0;
  private hasGap = false;
  private isFromRing = false;
  private receivedAt = -Infinity;

  constructor(sim: KindSimulation, seat: Seat) {
    super(sim, seat);
    this.open();
  }

  get isUpToDate(): boolean {
    return this.position === this.source.newest;
  }

  private open(): void {
    const { model, seat, sim, source } = this;
    const isDeclared = declaresEvents(sim.scenario);
    const subscription = this.subscribe((message) => this.receive(message));
    subscription.on('state', (state) => {
      this.setState(state);
      if (state === 'live' && isDeclared) this.position ??= source.newest;
    });
    subscription.on('gap', ({ reason, count }) => {
      this.trace(`has a gap of ${count}: ${reason}`);
      // A reader's first gaps can stem from a first run, or from a hole in the ring.
      const previous = this.receivedAt === -Infinity ? undefined : source.timeOf(this.position!);
      if (previous !== undefined && model.isCalmSince(previous))
        model.fail('causes', `${seat.name} has a gap without a cause`);
      [this.hasGap, this.toldUpTo] = [true, source.newest];
    });
    subscription.on('end', ({ code }) => {
      if (isDeclared || code !== 'HANDLER_FAILED') model.fail('recovery', `${seat.name} got ${code}`);
      [this.position, this.receivedAt] = [undefined, -Infinity];
      sim.world.later(1000, () => this.open(), seat.process);
    });
  }

  private receive(message: Message): void {
    const { model, seat, position } = this;
    const version = versionOf(message);
    this.trace(`gets event ${version}${message.snapshot ? ' from the ring' : ''}`);
    if (position !== undefined && version > position + 1) {
      // The gap follows the last event of its hole. It precedes the whole snapshot of a ring, which can end with a hole,
      // and overtakes the messages of a loop that pauses for more than 2 seconds.
      const mayBeEarly = message.snapshot || this.isFromRing || seat.pace === 'recorder';
      if (this.toldUpTo < version - 1 || !(this.hasGap || mayBeEarly))
        model.fail('gaps', `${seat.name} got event ${version} after ${position} without a gap`);
      model.count(`holes in events: ${seat.pace}`);
    }
    if (version <= (position ?? 0)) return;
    [this.position, this.hasGap, this.receivedAt] = [version, false, model.now()];
    this.isFromRing = message.snapshot;
  }
}
