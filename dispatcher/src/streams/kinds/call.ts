import { payload } from '@trunkline/proto/internal';
import { hasDeclaredRun, isAbandoned } from '../answers/call-rules.js';
import { closeAbandoned } from '../answers/declared-calls.js';
import { needsOnlyResult } from '../delivery/joining.js';
import type { StreamKind } from './kind.js';
import { provided } from './provided.js';

/**
 * Time for which a relay or node remembers the run of a caller whose connection was lost, in ms.
 * @limit Wait of a declared call at an edge or node for the resend of a lost caller | {ms} | The resend starts another
 * run.
 */
const RESEND_WAIT = 60_000;

/**
 * `"serves": "calls"`. A run continues without callers until it ends or its deadline passes, but is never started or
 * repeated without them (PROTOCOL.md §42).
 */
export const call: StreamKind = {
  ...provided,

  assign(stream, without) {
    if (isAbandoned(stream)) closeAbandoned(stream);
    else provided.assign(stream, without);
  },

  providerUnavailable(stream, upstream, isWaiting) {
    // An unresponsive provider may still be running the call.
    if (upstream.isDeclaredRun && !stream.source?.isDown(upstream)) return;
    provided.providerUnavailable(stream, upstream, isWaiting);
  },

  isUnfinished: () => true,

  lastSubscriberLeft(stream, last) {
    if (!hasDeclaredRun(stream)) {
      // Only this stream knows which upstream run a resend belongs to.
      const resendTime = stream.firstUpstream?.provider.relay && stream.state.resends?.timeLeft(stream, RESEND_WAIT);
      if (resendTime) stream.ensureLinger().start(resendTime, last);
      else stream.close();
      return;
    }
    for (const upstream of stream.upstreams) upstream.share.waiting.abandoned(upstream, stream.core.roughNow());
    stream.ensureLinger().keep(last);
  },

  // The gap stands for the responses that the call has had before the subscriber joined.
  needsGap(joining) {
    const { member, start, resumption, isPartial } = joining;
    const { stream, isGroup } = member.lane;
    if (!isPartial || isGroup) return false;
    // These rely on `partial`. A gap would fail the callers behind another dispatcher.
    if (member.peer.isDownstream || needsOnlyResult(joining)) return false;
    // A reader of a state subscribes again after a gap, which would start another run if this one has just ended.
    if (start.state === true || stream.isTable) return false;
    if (resumption.kind === 'lost') return false;
    // A new subscriber that starts live has chosen to skip the earlier responses.
    if (start.epoch.length === 0) return start.from !== payload.StartFrom.LIVE;
    // An edge that keeps only the last response has replaced the others since the subscriber's position.
    if (resumption.after > 0) return resumption.after + 1 < stream.sequence;
    // A subscriber reports another epoch as a gap itself, if it knows of a response in either.
    return resumption.kind === 'fresh' && start.sequence + stream.sequence === 0;
  },

  // A handler may ignore its cancellation, and would then exceed `concurrency`.
  mayYield: (stream) => stream.service.definition.concurrency === undefined || !hasDeclaredRun(stream),

  // Cancelling a call that retains nothing would release nothing.
  yieldsMemory: ({ keep }) => keep.mode !== 'none',
};
