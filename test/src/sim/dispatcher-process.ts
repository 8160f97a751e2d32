import { type Configuration, Dispatcher, type Handlers, type StopReport } from '@trunkline/dispatcher/internal';
import type { Store } from '@trunkline/dispatcher/internal/stores';
import type { Log } from '@trunkline/proto';
import { SimProcess, type SimulatedRuntime, Violation } from '../support/simulated-runtime.js';
import { DATE, simCredentials } from './access.js';
import type { Network } from './network.js';
import { DISPATCHER, limits, type Scenario } from './scenario.js';

export const noHandlers: Handlers = { send: new Map(), return: new Map(), probe: new Map(), application: new Map() };

/** The dispatcher's simulated disk, which survives restarts. */
export interface SimDisk {
  /** Returns the store for a new dispatcher process. */
  open(): Store;
  /** Simulates a crash of the process that holds the store. */
  crash(): void;
}

/** The simulated dispatcher process, across all its restarts. */
export class SimDispatcher {
  process: SimProcess | undefined;
  dispatcher: Dispatcher | undefined;
  /**
   * Whether logged errors are tolerated. Set when disk faults are injected, because the dispatcher logs store failures
   * as errors.
   */
  tolerant = false;

  /** Numbers of the last reload that was requested and of the last one that was applied. */
  private reloads = 0;
  private applied = 0;

  constructor(
    private readonly world: SimulatedRuntime,
    private readonly network: Network,
    private readonly scenario: Scenario,
    private readonly onStart: () => void,
    private readonly disk?: SimDisk,
  ) {}

  get alive(): boolean {
    return this.process?.alive === true;
  }

  start(): void {
    if (this.alive) return;
    const { world } = this;
    world.trace('start dispatcher');
    const { configuration } = this.scenario;
    const { receiveWindow } = configuration.session;
    const process = new SimProcess(world, DISPATCHER, { ...limits, receiveWindow });
    const transport = this.network.transport(process);
    this.process = process;
    this.dispatcher = new Dispatcher({
      context: process.context,
      transport,
      configuration,
      handlers: noHandlers,
      log: this.log(),
      date: () => DATE + world.now,
      credentials: simCredentials,
      ...(this.disk === undefined ? {} : { store: this.disk.open() }),
    });
    Reflect.set(this.dispatcher.core, 'generations', this.scenario.generations);
    this.onStart();
    this.dispatcher.start().catch((error) => world.fail(error));
  }

  /** Returns a logger that fails the simulation on any error message. */
  private log(): Log {
    const { world } = this;
    const ignore = () => {};
    return {
      debug: ignore,
      info: ignore,
      warn: ignore,
      error: (fields, message) => {
        if (!this.tolerant) world.fail(new Error(`${message}: ${JSON.stringify(fields)}`));
      },
    };
  }

  crash(): void {
    if (!this.alive) return;
    this.world.trace('crash dispatcher');
    this.process!.kill();
    this.disk?.crash();
  }

  /** Shuts the dispatcher down gracefully and calls `done` when the process has exited. */
  stop(done: (report: StopReport) => void): void {
    if (!this.alive) return;
    this.world.trace('stop dispatcher');
    const process = this.process!;
    const dispatcher = this.dispatcher!;
    dispatcher.stop().then(
      (report) => {
        if (!process.alive) return;
        const { size } = process.timers;
        const sessions = dispatcher.peers.size;
        if (size + sessions > 0) {
          this.world.fail(new Violation('nothing left', '12', `${size} timers and ${sessions} sessions after stop`));
        }
        process.kill();
        done(report);
      },
      (error) => this.world.fail(error),
    );
  }

  reload(configuration: Configuration): void {
    if (!this.alive) return;
    this.world.trace(`reload ${configuration.services.length} services`);
    const { dispatcher, process } = this;
    const reload = ++this.reloads;
    const run = () => {
      // A busy dispatcher's clock runs ahead, so an earlier reload can come due after a later one.
      if (reload < this.applied) return;
      this.applied = reload;
      // Skip the reload during shutdown. The next process starts with the scenario's configuration.
      if (!dispatcher!.core.isDraining) dispatcher!.reload(configuration, noHandlers);
    };
    this.world.later(0, run, process);
  }
}
