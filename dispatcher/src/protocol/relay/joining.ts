// What an upstream dispatcher's ACCEPTED means for the answer and the retained state of the local stream.
import type { payload } from '@trunkline/proto/internal';
import { announceReplaced } from '../../streams/delivery/skipping.js';
import {
  beginRun,
  missEarlierRows,
  reportOwnLoss,
  reportUnknownGap,
  retainsState,
  stopRepeating,
} from '../../streams/status/continuity.js';
import { expectFirstEvent } from '../../streams/status/event-runs.js';
import type { Stream } from '../../streams/stream.js';
import type { Continuation } from './relay-request.js';

export interface Acceptance extends Required<Pick<payload.KeyedAccepted, 'answer' | 'table'>> {
  /** Whether the upstream stream has had responses that the local stream does not receive. */
  readonly partial: boolean;
}

/**
 * Applies the acceptance of a stream whose subscribers are still pending.
 * @param origin Identifies the upstream run of an answer.
 */
export function joinUpstream(stream: Stream, { answer, partial, table }: Acceptance, origin?: string): void {
  const { history } = stream;
  stopRepeating(stream);
  const log = stream.answerLog ?? (answer ? stream.beginAnswer() : undefined);
  // The stream may have received a part of a snapshot in an earlier session.
  if (partial || (log !== undefined && log.count > 0)) log?.lose();
  if (stream.messagesIn > 0 && history?.isState) history.needsResync = true;
  if (origin !== undefined) stream.service.relayedRuns.joined(stream, origin);
  if (!partial) return;
  stream.ensureContinuity().hasJoinedLate = true;
  if (stream.isTable && !table) missEarlierRows(stream);
}

const relaysChanges = (stream: Stream): boolean => retainsState(stream) && stream.completeness?.relaysChanges === true;

/** Applies the acceptance of a stream that has been served before. */
export function rejoinUpstream(stream: Stream, { answer, partial, table }: Acceptance, how: Continuation): void {
  const { history, hasBegun } = stream;
  const isLost = how === 'lost' || how === 'refiltered';
  // The new filter may hide retained keys, and an upstream dispatcher without a table cannot say which.
  if (how === 'refiltered' && !table) history?.forgetKeys(stream.sequence);
  // A new stream of a feed of changes does not repeat those that the retained rows have missed.
  const missesChanges = how === 'restarted' && hasBegun && table && stream.isTable && relaysChanges(stream);
  if (isLost || missesChanges) reportOwnLoss(stream);
  if (isLost) expectFirstEvent(stream);
  if (how !== 'continued') beginRun(stream);
  const log = stream.answerLog;
  // Only an upstream dispatcher that logs the answer too reports a new run that began while this one was away.
  if (log?.isWhole && (partial || (!answer && log.count > 0))) {
    if (isLost) log.lose();
    else reportUnknownGap(stream);
  }
  if (partial) stream.ensureContinuity().hasJoinedLate = true;
  if (partial && how === 'continued') announceReplaced(stream);
  if (partial && stream.isTable && !table) {
    missEarlierRows(stream);
    // An upstream dispatcher that retains only the last response reports no gap for the responses that it has replaced.
    if (how === 'continued') reportUnknownGap(stream);
  }
  // The snapshot of another stream does not say which of the retained keys are gone.
  const isOutdated = how !== 'continued' && (partial || (hasBegun && stream.isTable && table));
  if (isOutdated && history?.isState) history.needsResync = true;
  if (isOutdated && table && how !== 'refiltered') stream.completeness?.doubtRows();
}
