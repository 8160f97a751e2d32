import { awaitsResend, endsWithAnswer, hasOnlyCalls } from '../answers/call-rules.js';
import { assignProviders } from '../assignment.js';
import { lingerTime } from '../linger.js';
import { failOver } from '../status/failover.js';
import type { StreamKind } from './kind.js';
import { StreamState } from './state.js';

/**
 * Time for which a run continues for the resend of a caller whose connection was lost, in ms.
 * @limit Wait of a run for the resend of a lost caller | {ms} | The resend starts another run.
 */
const RESEND_WAIT = 10_000;

/** The rules of a stream that any provider of its code can serve at any time. Each kind overrides some of them. */
export const provided: StreamKind = {
  State: StreamState,

  retainsEvents: () => false,

  assign(stream, without) {
    assignProviders(stream, stream.service.placement?.remoteProviders(stream), without);
  },

  providerUnavailable: failOver,

  providerWithdrew({ service, code }, upstream) {
    // A static provider keeps its streams, because it may offer the service code again. A dynamic provider keeps a
    // stream only if one of its remaining offers covers the code.
    if (!service.accepts(code, upstream.provider)) upstream.lose('provider withdrew');
    else if (upstream.provider.address !== undefined) upstream.notProvided();
  },

  runStarted() {},

  outageEnded() {},

  partLost() {},

  retriesExceptions: (stream) => stream.service.definition.retry !== undefined && !endsWithAnswer(stream),

  isUnfinished(stream) {
    if (stream.answerLog !== undefined) return true;
    // A read of a retained value counts as a call too, but its stream need not end.
    return stream.members > 0 && stream.history?.hasValues !== true && hasOnlyCalls(stream);
  },

  lastSubscriberLeft(stream, last, isNode) {
    const { run } = stream;
    const resendTime = awaitsResend(stream) ? stream.state.resends!.timeLeft(stream, RESEND_WAIT) : 0;
    // No subscriber can return to a detached run.
    const lingers = stream.status !== 'pending' && (run === undefined || !stream.isDetached);
    const linger = Math.max(
      resendTime,
      lingers ? Math.max(lingerTime(stream, last, isNode), stream.linger?.heldFor ?? 0) : 0,
    );
    if (linger === 0) stream.closeIfUnused();
    else stream.ensureLinger().start(linger, last);
  },

  needsGap: () => false,

  holdsState: () => false,

  outdatesReader: () => false,

  mayYield: () => true,

  yieldsMemory: () => true,
};
