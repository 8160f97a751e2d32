import type { Keep } from '@trunkline/dispatcher/internal';
import { type Clock, DataMessage, readU32 } from '@trunkline/proto/internal';
import type { Ending } from '../../../dispatcher/dist/providers/upstream.js';
import { Stream } from '../../../dispatcher/dist/streams/stream.js';
import type { Body } from './scenario.js';

/** One response with the sequence number that the dispatcher assigned. */
export interface Entry {
  readonly sequence: number;
  readonly generation: number;
  readonly key: string;
  readonly body: Body;
}

/** The body of an entry whose sequence number a gap has taken. No subscriber is owed it. */
export const NO_RESPONSE = {} as Body;

/** All responses that one stream has received, in sequence order. */
export class StreamLedger {
  /** The entry for sequence number n is at index n - 1. */
  readonly entries: Entry[] = [];
  /**
   * The stream's `keep` settings, each with the sequence number from which it applied. A reload keeps the retained
   * responses that the new setting allows.
   */
  readonly keeps: { readonly from: number; readonly keep: Keep }[];
  /** True once the stream has ended for all subscribers. */
  ended = false;
  private kept: unknown;

  /** Number of times that a subscriber has joined. */
  joins = 0;

  constructor(
    readonly stream: Stream,
    /** Time at which the stream was first seen, in virtual milliseconds. */
    readonly born: number,
  ) {
    this.kept = stream.history;
    this.keeps = [{ from: stream.sequence, keep: stream.service.definition.keep }];
  }

  get sequence(): number {
    return this.entries.length;
  }

  /** Records the sequence numbers up to `last` that the gaps of new runs have taken. */
  skipTo(last: number): void {
    const { entries, stream } = this;
    while (entries.length < Math.min(last, stream.continuity.uncountedUpTo))
      entries.push({ sequence: entries.length + 1, generation: stream.generation, key: '', body: NO_RESPONSE });
  }

  /** Records gaps, and a new `keep` setting if a reload has replaced the stream's history. */
  update(): void {
    this.skipTo(this.stream.sequence);
    if (this.kept === this.stream.history) return;
    this.kept = this.stream.history;
    this.keeps.push({ from: this.stream.sequence, keep: this.stream.service.definition.keep });
  }

  /**
   * Returns the retained responses after `after` that a subscriber joining at `joined` must receive. Undefined if a
   * reload makes the result ambiguous.
   */
  keptAt(joined: number, after: number): Entry[] | undefined {
    const candidates = this.keeps.filter(({ from }) => from <= joined);
    const last = candidates.at(-1);
    if (last === undefined || (last.from === joined && candidates.length > 1)) return undefined;
    let retained: Entry[] = [];
    for (const [index, { from, keep }] of candidates.entries()) {
      const added = this.entries.slice(from, candidates[index + 1]?.from ?? joined);
      retained = select(keep, retained.concat(added.filter(({ body }) => body !== NO_RESPONSE)));
    }
    return retained.filter(({ sequence }) => sequence > after);
  }
}

function select(keep: Keep, entries: readonly Entry[]): Entry[] {
  switch (keep.mode) {
    case 'none':
      return [];
    case 'last':
      return entries.slice(-1);
    case 'ring':
      return entries.slice(-keep.size);
    case 'lastPerKey': {
      const newest = new Map(entries.map((entry) => [entry.key, entry]));
      return [...newest.values()].sort((left, right) => left.sequence - right.sequence).slice(-keep.max);
    }
  }
}

export function textOf(bytes: Uint8Array): string {
  let text = '';
  for (const byte of bytes) text += String.fromCharCode(byte);
  return text;
}

/** The ledgers of all streams, across all restarts of the dispatcher. */
export class Ledgers {
  private readonly byEpoch = new Map<string, StreamLedger>();
  private readonly byStream = new Map<Stream, StreamLedger>();
  onEnd: (ledger: StreamLedger, ending: Ending) => void = () => {};
  onEntry: (ledger: StreamLedger, entry: Entry) => void = () => {};

  constructor(private readonly clock: Clock) {}

  of(stream: Stream): StreamLedger {
    let ledger = this.byStream.get(stream);
    if (ledger === undefined) {
      ledger = new StreamLedger(stream, this.clock.now());
      this.byStream.set(stream, ledger);
      this.byEpoch.set(textOf(stream.epoch), ledger);
    }
    return ledger;
  }

  find(epoch: string): StreamLedger | undefined {
    // The epoch of a subscriber with a role filter may have a suffix of four bytes.
    return this.byEpoch.get(epoch) ?? this.byEpoch.get(epoch.slice(0, -4));
  }

  /** Updates the ledgers after a step of the dispatcher. */
  update(streams: readonly Stream[]): void {
    for (const stream of streams) this.of(stream).update();
  }

  /** Records a run of responses that have been assigned sequence numbers. */
  received(stream: Stream, buffer: Uint8Array, start: number, end: number): void {
    const ledger = this.of(stream);
    for (let at = start; at < end; at += readU32(buffer, at)) {
      const message = new DataMessage(buffer, at);
      const { sequence, generation, key } = message;
      const entry = { sequence, generation, key, body: message.json() as Body };
      ledger.entries.push(entry);
      this.onEntry(ledger, entry);
    }
  }

  /** Patches `Stream` to feed the ledgers. Returns a function that removes the patch. */
  watch(): () => void {
    const original = Stream.prototype.receive;
    const originalEnd = Stream.prototype.end;
    const originalJoin = Stream.prototype.join;
    const ledgers = this;
    Stream.prototype.receive = function (this: Stream, buffer, start, end, count) {
      // Create the ledger before the stream's sequence number advances.
      ledgers.of(this).skipTo(this.sequence);
      // The original method assigns the sequence numbers. Links deliver asynchronously, so the ledger is still updated
      // before any subscriber.
      original.call(this, buffer, start, end, count);
      ledgers.received(this, buffer, start, end);
    };
    Stream.prototype.end = function (this: Stream, ending) {
      const ledger = ledgers.of(this);
      ledger.ended = true;
      ledgers.onEnd(ledger, ending);
      originalEnd.call(this, ending);
    };
    Stream.prototype.join = function (this: Stream, member) {
      ledgers.of(this).joins++;
      originalJoin.call(this, member);
    };
    return () => {
      Stream.prototype.join = originalJoin;
      Stream.prototype.receive = original;
      Stream.prototype.end = originalEnd;
    };
  }
}
