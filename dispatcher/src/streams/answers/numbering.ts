// A run keeps its epoch and sequence numbers when a later stream repeats it, so that a position in an answer outlasts
// the stream. A resuming subscriber is then ahead of the new stream, and discards what it has (PROTOCOL.md §28.1).
import { paramsKey } from '@trunkline/proto/internal';
import { hashOf } from '../../core/hash.js';
import type { Stream } from '../stream.js';
import type { AnswerLog } from './answer-log.js';

/** Maximum number of relayed runs per service whose numbering is remembered. */
const MAX_RELAYED_RUNS = 10_000;

/** How a stream has numbered one run. */
export interface Numbering {
  /** Determines the epoch outside a cluster. */
  readonly serial: number;
  readonly clusterEpoch: string;
  /** The sequence number that precedes the first response. */
  readonly start: number;
  /** The highest sequence number that a subscriber may have received. */
  readonly end: number;
  /** Whether a subscriber at `start` may hold responses of an earlier run. */
  readonly followsRun: boolean;
}

const clusterEpochOf = (stream: Stream): string => (stream.cluster === undefined ? '' : paramsKey(stream.epoch));

export function numberingOf(stream: Stream, { dropped: start, count }: AnswerLog): Numbering {
  const { serial, sequence, messagesIn, continuity } = stream;
  const followsRun = messagesIn > count || continuity.unknownGapAt >= start;
  const end = Math.max(sequence, continuity.repeatsUpTo);
  return { serial, clusterEpoch: clusterEpochOf(stream), start, end, followsRun };
}

/** Gives a pending stream the numbering of the run that it is about to repeat, unless that would mislead a subscriber. */
export function restoreNumbering(stream: Stream, { serial, clusterEpoch, start, end, followsRun }: Numbering): void {
  const { cluster, history } = stream;
  if (clusterEpoch !== clusterEpochOf(stream)) return;
  // In a cluster, all runs have one epoch, so a subscriber of a later run would discard this one.
  if (furthestIn(stream) > end) return;
  stream.serial = serial;
  stream.sequence = start;
  cluster?.rewound();
  if (history !== undefined) {
    history.dropped = start;
    history.restartedAt = start;
  }
  const continuity = stream.ensureContinuity();
  continuity.repeatsUpTo = end;
  if (followsRun) continuity.unknownGapAt = start;
}

/** Whether a subscriber of a later run has resumed too late for the owner node to know, and has discarded the answer. */
export function endsBeforeSubscriber(stream: Stream): boolean {
  return stream.answerLog !== undefined && furthestIn(stream) > stream.sequence;
}

const furthestIn = (stream: Stream): number => stream.service.placement?.history.furthest(stream) ?? 0;

/** How the closed streams of one service have numbered the runs that an upstream dispatcher may send again. */
export class RelayedRuns {
  /** By the hash of the request, oldest first. A collision loses an entry, which causes a gap. */
  private readonly runs = new Map<number, { readonly origin: string; readonly numbering: Numbering }>();

  closed(stream: Stream): void {
    if (runsBeside(stream)) return;
    const { answerLog: log } = stream;
    if (log?.origin === undefined || !log.isWhole || stream.isDetached || stream.needsRemovals) {
      // In a cluster, this stream may have used the numbers with which the remembered run would continue.
      if (this.runs.size > 0 && stream.status !== 'pending') this.runs.delete(keyOf(stream));
      return;
    }
    this.runs.set(keyOf(stream), { origin: log.origin, numbering: numberingOf(stream, log) });
    if (this.runs.size > MAX_RELAYED_RUNS) this.runs.delete(this.runs.keys().next().value!);
  }

  /** Called when a pending stream is about to receive an upstream run from its beginning. */
  joined(stream: Stream, origin: string): void {
    if (runsBeside(stream)) return;
    const key = keyOf(stream);
    const run = this.runs.get(key);
    // Only one stream at a time may continue a numbering.
    this.runs.delete(key);
    if (run?.origin === origin && !stream.hasBegun && !stream.needsRemovals) restoreNumbering(stream, run.numbering);
  }
}

/**
 * Whether the stream runs beside that of the subscribers, whose numbering it must neither take nor replace. One that
 * replays a kept outcome is never requested.
 */
const runsBeside = ({ run, hasOnlyCallers, isDetached, wasRequested }: Stream): boolean =>
  hasOnlyCallers || (isDetached && (run !== undefined || !wasRequested));

const keyOf = ({ code, params }: Stream): number => hashOf(`${code} ${params}`);
