// The data behind the providers, which changes whether or not a handler runs, and handlers in the style of the manual.
import type { ProvidedTable, Provider, Subscription } from '@trunkline/publisher/core';
import type { SimProcess, SimulatedRuntime } from '../../support/simulated-runtime.js';
import { type Model, Versions } from './model.js';
import { CODES, KINDS, type Kind, type Scenario } from './scenario.js';

export const KEYS = ['a', 'b', 'c', 'd'];
/** The times that a handler needs to connect or to load, in milliseconds. */
const DELAYS = [0, 0, 50, 2000, 7000];
export const LONGEST_DELAY = Math.max(...DELAYS);

/** What a handler does with its subscription or table. */
interface Outlet {
  /** Called once the feed is connected, at the start and after each outage. */
  connected(isFirst: boolean): void;
  changed(key: string, version: number | undefined): void;
  stale(): void;
  fail?(): void;
}

interface Run {
  readonly kind: Kind;
  readonly process: SimProcess;
  readonly outlet: Outlet;
  state: 'connecting' | 'connected' | 'down';
  /** The time at which the run first sent its state. */
  loadedAt: number;
}

/** Values are large enough to overload a thin link, which still carries all events. */
const PADDING = 'x'.repeat(4500);
const bodyOf = (version: number) => ({ version, padding: PADDING });

export class Sources {
  readonly versions: Record<Kind, Versions>;
  private readonly runs = new Set<Run>();
  private isDown = false;

  constructor(
    private readonly world: SimulatedRuntime,
    private readonly model: Model,
    private readonly scenario: Scenario,
  ) {
    this.versions = { value: new Versions(model.now), events: new Versions(model.now), table: new Versions(model.now) };
    this.versions.value.change('');
    for (const key of KEYS) this.versions.table.change(key);
  }

  /** Changes the value and a row, and with `hasEvent` adds an event. The first row is never deleted. */
  change(hasEvent = true): void {
    const { dice } = this.world;
    for (const kind of hasEvent ? KINDS : (['value', 'table'] as const)) {
      const key = kind === 'table' ? dice.pick(KEYS) : '';
      const version = this.versions[kind].change(key, key > KEYS[0]! && dice.chance(0.25));
      this.each(kind, (run) => run.state === 'connected' && run.outlet.changed(key, version));
    }
  }

  setDown(isDown: boolean): void {
    this.isDown = isDown;
    for (const kind of KINDS) this.each(kind, (run) => run.state !== 'connecting' && this.connect(run));
  }

  throwInEvents(): void {
    this.each('events', (run) => run.outlet.fail?.());
  }

  /** Whether every run of a kind had sent its state by a time. */
  hadLoaded(kind: Kind, time: number): boolean {
    const runs = [...this.runs].filter((run) => run.kind === kind && run.process.alive);
    return runs.length > 0 && runs.every(({ loadedAt }) => loadedAt <= time);
  }

  private each(kind: Kind, act: (run: Run) => void): void {
    for (const run of this.runs)
      if (run.kind === kind) this.world.later(0, () => this.runs.has(run) && act(run), run.process);
  }

  private connect(run: Run): void {
    const state = this.isDown ? 'down' : 'connected';
    if (run.state === state) return;
    run.state = state;
    if (this.isDown) return void run.outlet.stale();
    run.outlet.connected(run.loadedAt === Infinity);
    run.loadedAt = Math.min(run.loadedAt, this.world.now);
  }

  private start(kind: Kind, process: SimProcess, signal: AbortSignal, outlet: Outlet): void {
    const { world } = this;
    const run: Run = { kind, process, outlet, state: 'connecting', loadedAt: Infinity };
    const delay = world.dice.pick(DELAYS);
    world.trace(`${process.name} runs the ${kind}, and connects after ${delay} ms`);
    if (delay === LONGEST_DELAY) this.model.count(`slow starts: ${kind}`);
    this.runs.add(run);
    signal.addEventListener('abort', () => this.runs.delete(run));
    if (delay === 0) this.connect(run);
    else world.later(delay, () => this.runs.has(run) && this.connect(run), process);
  }

  serve(provider: Provider, process: SimProcess): void {
    provider.provide(CODES.value, (request) => this.start('value', process, request.signal, this.value(request)));
    provider.provide(CODES.events, (request) => this.start('events', process, request.signal, events(request)));
    if (this.scenario.table === 'replace') {
      provider.provideTable(CODES.table, (table) => this.start('table', process, table.signal, this.table(table)));
      return;
    }
    provider.provide(CODES.table, (request) => {
      const start = (complete: () => void) =>
        this.start('table', process, request.signal, this.rows(request, complete));
      return this.scenario.table === 'loaded' ? start(() => request.loaded()) : new Promise<void>(start);
    });
  }

  private value(request: Subscription): Outlet {
    return {
      connected: () => request.respond(bodyOf(this.versions.value.newest)),
      changed: (_key, version) => request.respond(bodyOf(version!)),
      stale: () => request.stale('the feed is down'),
    };
  }

  private table(table: ProvidedTable): Outlet {
    return {
      connected: () => void table.replace(this.versions.table.rows.map(([key, row]) => [key, bodyOf(row)] as const)),
      changed: (key, version) => (version === undefined ? table.delete(key) : table.set(key, bodyOf(version))),
      stale: () => table.stale('the database is down'),
    };
  }

  private rows(request: Subscription, complete: () => void): Outlet {
    const changed = (key: string, version: number | undefined) =>
      request.respond(version && bodyOf(version), { key, removed: version === undefined });
    return {
      connected: (isFirst) => {
        if (!isFirst) request.gap();
        for (const [key, version] of this.versions.table.rows) changed(key, version);
        if (isFirst) complete();
        else request.loaded();
      },
      changed,
      stale: () => request.stale('the database is down'),
    };
  }
}

/** The handler reports an outage, but never calls `gap()`. */
const events = (request: Subscription): Outlet => ({
  connected: (isFirst) => isFirst || request.live(),
  changed: (_key, version) => request.respond({ version }),
  stale: () => request.stale('the feed is down'),
  fail: () => request.end({ code: 'HANDLER_FAILED' }),
});
