import type {
  AcceptedEvent,
  EndEvent,
  GapEvent,
  SnapshotEvent,
  StatusEvent,
  Subscription,
} from '@trunkline/subscriber/core';
import { type Ledgers, NO_RESPONSE, type StreamLedger, textOf } from './ledger.js';
import type { Body, FilterCase } from './scenario.js';

export interface HandleOptions {
  readonly code: number;
  /** Canonical text of the params. */
  readonly text: string;
  readonly filter: FilterCase | undefined;
  /** Filter of the subscriber's role, which applies in addition to `filter`. */
  readonly required: FilterCase | undefined;
  readonly mode: 'broadcast' | 'group' | 'latest';
  readonly group: string;
  readonly start: 'kept' | 'live' | 'after';
  readonly overflow: 'dropOldest' | 'latest' | 'disconnect' | 'block';
  /** Position to resume from if `start` is `after`. */
  readonly place: Place | undefined;
}

export interface Place {
  readonly code: number;
  readonly text: string;
  readonly sequence: number;
  readonly epoch: Uint8Array;
}

/** The events of one subscription between an ACCEPTED and the end of that session. */
export class Segment {
  readonly epoch: string;
  readonly ledger: StreamLedger | undefined;
  /** The stream's last sequence number when the subscription joined. */
  readonly joined: number;
  /** Latest generation announced by ACCEPTED or STATUS. */
  generation: number;
  readonly reported: Set<number>;
  readonly delivered: { readonly sequence: number; readonly snapshot: boolean; readonly key: string }[] = [];
  readonly seen = new Set<number>();
  live = false;
  /** Number of end-of-snapshot markers received. */
  snapshots = 0;
  /** Number of responses that overflow gaps have reported. */
  missed = 0;
  /** Gap events caused by overflow. */
  readonly gaps: GapEvent[] = [];
  /** Gap events about responses from before this segment. */
  readonly historyGaps: GapEvent[] = [];
  /** True until the session ends. */
  open = true;
  /**
   * True if another subscription of the process shares the lane, so that a GAP may count that subscription's responses.
   */
  shared = false;
  /** True if batches of the session were lost or duplicated. Such a session is only expected to end. */
  damaged = false;
  /** Sequence number up to which every matching response was delivered or reported in a gap. */
  cursor: number;

  constructor(
    readonly event: AcceptedEvent,
    ledgers: Ledgers,
    /** Resume position within the same epoch. Responses up to this sequence number must not be delivered again. */
    readonly before: number,
  ) {
    this.epoch = textOf(event.epoch);
    this.ledger = ledgers.find(this.epoch);
    this.joined = event.sequence;
    this.generation = event.generation;
    this.reported = new Set([event.generation]);
    this.cursor = event.sequence;
  }

  /** Whether a sequence number lies in the range of an overflow gap. */
  wasReportedLost(sequence: number): boolean {
    return this.gaps.some(({ first, last }) => sequence >= first && sequence <= last);
  }
}

/** One subscription of one subscriber process, with all events that the subscription has received. */
export class Handle {
  segment: Segment | undefined;
  readonly segments: Segment[] = [];
  subscription!: Subscription;
  ended: EndEvent | undefined;
  refused = false;
  /** True once `unsubscribe` has returned. No event may arrive after that. */
  left = false;
  /** If set, the subscription is ended through this abort signal instead of `unsubscribe`. */
  aborter: AbortController | undefined;
  /** Number of handler calls that have not finished. */
  running = 0;
  /** Number of responses that gaps have reported as skipped. Infinite after such a gap without a count. */
  skipped = 0;
  /** Number of sessions lost since the subscription was created. */
  losses = 0;
  lastStatus: StatusEvent | undefined;
  readonly since: number;

  constructor(
    readonly id: number,
    readonly owner: string,
    readonly options: HandleOptions,
    now: number,
  ) {
    this.since = now;
  }

  get wanted(): boolean {
    return this.ended === undefined && !this.left;
  }

  get laneKey(): string {
    const { code, text, mode, group } = this.options;
    return JSON.stringify([code, text, this.filterText, mode, group]);
  }

  /** The subscription's filter and its role's filter, which together distinguish the lanes of a stream. */
  get filterText(): string {
    const { filter, required } = this.options;
    return `${filter?.text ?? ''} ${required?.text ?? ''}`.trim();
  }

  matches(body: Body): boolean {
    const { filter, required } = this.options;
    return body !== NO_RESPONSE && (filter?.matches(body) ?? true) && (required?.matches(body) ?? true);
  }

  toString(): string {
    const { code, text, mode, overflow, start } = this.options;
    return `#${this.id} ${this.owner} ${code} ${text} ${this.filterText} ${mode}/${overflow}/${start}`;
  }
}

/** Receives the same events as the application's handlers. */
export interface HandleListener {
  accepted?(handle: Handle, segment: Segment): void;
  message?(handle: Handle, segment: Segment, seen: SeenMessage): void;
  snapshot?(handle: Handle, segment: Segment, snapshot: SnapshotEvent): void;
  status?(handle: Handle, status: StatusEvent): void;
  gap?(handle: Handle, gap: GapEvent): void;
  end?(handle: Handle, end: EndEvent): void;
}

export interface SeenMessage {
  readonly body: Body;
  readonly sequence: number;
  readonly generation: number;
  readonly snapshot: boolean;
  readonly final: boolean;
  readonly key: string;
}
