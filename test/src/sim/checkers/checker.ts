import type { Dispatcher, StopReport } from '@trunkline/dispatcher';
import type { EndEvent, GapEvent, SnapshotEvent, StatusEvent } from '@trunkline/subscriber/core';
import type { Peer } from '../../../../dispatcher/dist/peers/peer.js';
import type { Ending } from '../../../../dispatcher/dist/providers/upstream.js';
import type { Stream } from '../../../../dispatcher/dist/streams/stream.js';
import { type SimProcess, type SimulatedRuntime, Violation } from '../../support/simulated-runtime.js';
import type { SimAccess } from '../access.js';
import type { Handle, HandleListener, SeenMessage, Segment } from '../handle.js';
import type { Entry, Ledgers, StreamLedger } from '../ledger.js';
import type { SimMember } from '../member.js';
import type { Wire } from '../network.js';
import type { Run, RunListener } from '../provider-role.js';
import type { Body, Scenario } from '../scenario.js';

/** The simulation state that checkers can read. */
export interface Watched {
  readonly world: SimulatedRuntime;
  readonly scenario: Scenario;
  readonly access: SimAccess;
  readonly ledgers: Ledgers;
  readonly handles: ReadonlySet<Handle>;
  readonly runs: ReadonlySet<Run>;
  readonly members: readonly SimMember[];
  readonly dispatcher: Dispatcher | undefined;
  readonly dispatcherProcess: SimProcess | undefined;
  /** Time at which the dispatcher process was last resumed. Timers that were due earlier fire late. */
  readonly awakeSince: number;
  /** True once the providers have stopped responding, so that messages in flight can drain. */
  readonly silent: boolean;
  /** Number of reloads that changed the configuration. */
  readonly reloads: number;
}

/** One protocol message between the dispatcher and another process. */
export interface WireMessage {
  readonly type: number;
  readonly code: number;
  readonly line: number;
  readonly generation: number;
  readonly batch: Uint8Array;
  readonly at: number;
}

/**
 * Checks some of the rules of PROTOCOL.md §7.1. The simulation calls the hooks as events occur, and a hook throws on a
 * violation.
 */
export abstract class Checker implements HandleListener, RunListener {
  abstract readonly name: string;
  abstract readonly rules: string;

  constructor(protected readonly sim: Watched) {}

  /** Called for each message that the dispatcher sends. */
  sent?(wire: Wire, message: WireMessage): void;
  /** Called for each message just before the dispatcher receives it. */
  received?(wire: Wire, message: WireMessage): void;
  accepted?(handle: Handle, segment: Segment): void;
  message?(handle: Handle, segment: Segment, seen: SeenMessage): void;
  snapshot?(handle: Handle, segment: Segment, snapshot: SnapshotEvent): void;
  status?(handle: Handle, status: StatusEvent): void;
  gap?(handle: Handle, gap: GapEvent): void;
  end?(handle: Handle, end: EndEvent): void;
  runStarted?(run: Run): void;
  runOver?(run: Run): void;
  forgotten?(runs: Iterable<Run>): void;
  callSettled?(code: number, text: string, failure: string | undefined, body: Body | undefined): void;
  /** Called when the dispatcher has assigned a sequence number to a response. */
  arrived?(ledger: StreamLedger, entry: Entry): void;
  /** Called just before the dispatcher ends a stream for all its subscribers. */
  streamEnded?(ledger: StreamLedger, ending: Ending): void;
  /** Called when the network has lost or duplicated a batch. */
  damaged?(wire: Wire, toAcceptor: boolean): void;
  /** Called after each event in the dispatcher process. */
  dispatcherStep?(dispatcher: Dispatcher, streams: readonly Stream[]): void;
  /** Called after a sample of the dispatcher's events, for checks that are expensive or detect a lasting state. */
  dispatcherSample?(dispatcher: Dispatcher, streams: readonly Stream[]): void;
  /** Called when a new dispatcher process has started. */
  dispatcherStarted?(): void;
  /** Called when the system has recovered after the fault phase. */
  converged?(): void;
  /** Called when the system has recovered and no message is in flight. */
  quiet?(dispatcher: Dispatcher): void;
  /** Called when a graceful shutdown of the dispatcher begins, after the fault phase. */
  stopping?(): void;
  /** Called when the dispatcher has stopped and its last messages have arrived. */
  stopped?(report: StopReport): void;
  /** Called after all providers have been down for a long time. */
  dark?(): void;
  /** Called after all subscribers have left. */
  empty?(dispatcher: Dispatcher): void;

  protected broken(what: string): never {
    throw new Violation(this.name, this.rules, what);
  }

  protected check(holds: boolean, what: () => string): void {
    if (!holds) this.broken(what());
  }
}

/** Returns the simulated connection of a link, or undefined if the link is down. */
export function wireOf(link: unknown): Wire | undefined {
  return (link as { wire: Wire | undefined } | undefined)?.wire;
}

export function peersOf(dispatcher: Dispatcher): Peer[] {
  return [...dispatcher.peers.values()];
}
