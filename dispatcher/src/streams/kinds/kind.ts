import type { Provider } from '../../providers/provider.js';
import type { Upstream } from '../../providers/upstream.js';
import type { ServiceDefinition } from '../../routing/service.js';
import type { Joining } from '../delivery/joining.js';
import type { StreamMember } from '../delivery/member.js';
import type { Stream } from '../stream.js';
import type { StreamState } from './state.js';

/**
 * The decisions in which the kinds of streams differ. One object serves all streams of its kind. What a stream retains
 * is no part of its kind, because calls and pushed streams can have `keep` too.
 */
export interface StreamKind {
  readonly State: new () => StreamState;

  /** Whether the responses may be events although the stream retains a value. They then need the gaps of events too. */
  retainsEvents(stream: Stream): boolean;

  // ---- The provider is lost ----

  /**
   * Finds a provider for a stream that is new or has lost one. The stream may end instead.
   * @param without Providers to use only if no other is available.
   */
  assign(stream: Stream, without?: readonly Provider[]): void;
  /** Called when the provider is unresponsive or, with `isWaiting`, has no handler. */
  providerUnavailable(stream: Stream, upstream: Upstream, isWaiting: boolean): void;
  /** Called when the provider has withdrawn the service code. */
  providerWithdrew(stream: Stream, upstream: Upstream): void;
  /** Called when a handler starts, before the stream's status changes. */
  runStarted(stream: Stream, upstream: Upstream): void;
  /** Called when a provider ends an outage that it has reported, before the stream's status changes. */
  outageEnded(stream: Stream, upstream: Upstream): void;
  /** Called when a run of a merged stream has been cut off, and the other providers continue. */
  partLost(stream: Stream, upstream: Upstream): void;
  /** Whether the service is declared to last, so that an exception of its handler need not end the stream. */
  retriesExceptions(stream: Stream): boolean;
  /** Whether a handler that has accepted the request still owes what the service's `deadline` limits. */
  isUnfinished(stream: Stream, upstream: Upstream): boolean;

  // ---- The last subscriber leaves ----

  /** @param isNode Whether that subscriber is another cluster node. */
  lastSubscriberLeft(stream: Stream, last: StreamMember, isNode: boolean): void;

  // ---- A subscriber joins late ----

  /** Whether the subscriber needs a gap beyond the losses that sequence numbers and retained responses show. */
  needsGap(joining: Joining): boolean;
  /** Whether the subscriber may hold a state that the stream cannot replace or confirm yet, and so is stale until then. */
  outdatesReader(joining: Joining): boolean;

  // ---- A subscriber is late ----

  /** Whether the newest response of a key makes the earlier ones needless, so that a late reader skips them. */
  holdsState(stream: Stream): boolean;

  // ---- Memory runs short ----

  /** Whether a stream without subscribers may be closed to make room at a limit. */
  mayYield(stream: Stream): boolean;
  /** Whether the service's streams without subscribers are closed when the retained responses exceed their budget. */
  yieldsMemory(definition: ServiceDefinition): boolean;
}
