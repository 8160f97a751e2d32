import {
  type ErrorCode,
  HEADER_BYTES,
  MAX_DELAY,
  payload,
  reportFault,
  Timer,
  type TimerOwner,
  TrunklineError,
  Type,
} from '@trunkline/proto';
import type { Core } from '../core/core.js';
import type { ProbeListener } from '../handlers/handlers.js';
import type { ServiceDefinition } from '../table/service.js';
import type { Provider } from './provider.js';

export type UpstreamState = 'queued' | 'requested' | 'waiting' | 'live' | 'stale' | 'closed';

/** Why a stream ends for all its subscribers. */
export interface Ending {
  readonly code: ErrorCode;
  readonly message: string;
  readonly retryable?: boolean;
  readonly exit?: number | undefined;
}

/**
 * The stream that an upstream subscription is for: it says what to ask, and is notified of what the provider answers.
 */
export interface UpstreamOwner {
  readonly core: Core;
  readonly code: number;
  readonly line: number;
  /** The params bytes, one character per byte. */
  readonly params: string;
  readonly service: {
    readonly definition: ServiceDefinition;
    readonly probeListener: ProbeListener | undefined;
    readonly totals: { readonly upstreams: UpstreamCounts; readonly atNodes: UpstreamCounts; unansweredProbes: number };
  };
  /** Takes a run of responses of a current upstream. */
  receive(buffer: Uint8Array, start: number, end: number, count: number): void;
  /** The provider answered, for the first time or after a silence. */
  upstreamLive(upstream: Upstream): void;
  upstreamStale(upstream: Upstream, reason: string): void;
  /** The provider is up and has no handler for the code (yet). */
  upstreamWaits(): void;
  /** The provider is gone, or does not serve the code any more. */
  upstreamLost(upstream: Upstream, reason: string): void;
  /** The provider has sent all that it has of the stream (PROTOCOL.md §18.5). */
  upstreamLoaded(upstream: Upstream): void;
  /** The provider ended the subscription. If that is `final`, the stream ends even if other providers serve it. */
  upstreamEnded(upstream: Upstream, ending: Ending, final?: boolean): void;
}

/**
 * The life of an upstream subscription (PROTOCOL.md §7).
 *
 * - queued: waits its turn in the provider's request window (rule 4)
 * - requested: sent and not answered; sent again after `resendAfter` (rule 3), in its place of the window unless it hangs (rule 4)
 * - waiting: the provider is up but has no handler for the code yet
 * - live: answered; probed when silent (rule 5)
 * - stale: `probeMisses` probes went unanswered; probing goes on
 */
const moves: Record<UpstreamState, readonly UpstreamState[]> = {
  queued: ['requested', 'live', 'closed'],
  requested: ['waiting', 'live', 'closed'],
  waiting: ['queued', 'live', 'closed'],
  live: ['stale', 'waiting', 'closed'],
  stale: ['live', 'waiting', 'closed'],
  closed: [],
};

/** How many upstreams of a service are in each state. */
export type UpstreamCounts = Record<UpstreamState, number>;

/** `askedAt` of an upstream without an unanswered request. */
export const NO_PLACE = -1;

/** Encoding adds at most so many bytes to the params of a request, and to those of one to another dispatcher. */
const PARAMS_OVERHEAD = 6;
const RELAY_OVERHEAD = 128;

/** All upstreams share this owner. Each is its own timer, as there may be a million of them. */
const owner: TimerOwner = { onTimer: (timer) => (timer as Upstream).onTimer() };

/** The subscription of one stream at one provider. Only this class sends REQUEST, PROBE and CANCEL. */
export class Upstream extends Timer {
  state: UpstreamState = 'queued';
  readonly generation: number;
  /** Whether it waits in the provider's pacer. */
  queued = false;
  /** Whether it waits in the provider's prober. */
  probing = false;
  /** Since when its request has had no answer, ms; the provider's pacer counts it until then. */
  askedAt = NO_PLACE;
  private sent = false;
  /** Number of REQUESTs, or after an answer of PROBEs, since the provider last answered. */
  private attempts = 0;
  /** When a REQUEST was last sent or answered. V8 stores whole milliseconds without an object of their own. */
  lastActivity = 0;
  /** The next upstream of the same stream. */
  sibling: Upstream | undefined = undefined;
  /** Neighbours in the provider's list. */
  before: Upstream | undefined = undefined;
  after: Upstream | undefined = undefined;

  constructor(
    readonly stream: UpstreamOwner,
    readonly provider: Provider,
  ) {
    super(owner);
    this.generation = stream.core.nextGeneration();
    provider.countsIn(stream.service.totals).queued++;
    provider.upstreams.add(this);
    provider.pacer.add(this);
  }

  private get core(): Core {
    return this.stream.core;
  }

  /** Moves to another state. A move that is not in the table changes nothing and returns false. */
  private move(next: UpstreamState): boolean {
    if (moves[this.state].includes(next)) {
      const upstreams = this.provider.countsIn(this.stream.service.totals);
      upstreams[this.state]--;
      upstreams[next]++;
      this.state = next;
      return true;
    }
    const error = new TrunklineError('STATE_INVALID', `upstream: ${this.state} to ${next}`);
    reportFault(this.core.context.onFault, error);
    return false;
  }

  /** Called by the provider's pacer when the request window has room. */
  request(): void {
    if (!this.move('requested')) {
      this.leaveWindow();
      return;
    }
    this.sendRequest();
  }

  private sendRequest(): void {
    if (this.obstacle !== undefined) {
      // the timer refuses the request, as the stream that is creating this upstream does not know it yet
      this.core.context.timers.start(this, 0);
      return;
    }
    if (this.sent) this.core.counters.resends++;
    this.lastActivity = Math.ceil(this.core.now());
    this.send(Type.REQUEST);
    this.sent = true;
    // another dispatcher answers once it can, and loses no request without ending the session
    if (this.provider.relay === undefined) this.core.context.timers.start(this, this.resendDelay());
  }

  /** Why the provider cannot be asked. */
  private get obstacle(): Ending | undefined {
    const { label, relay, session } = this.provider;
    const overhead = relay === undefined ? PARAMS_OVERHEAD : RELAY_OVERHEAD;
    if (HEADER_BYTES + overhead + this.stream.params.length > (session?.peerMaxMessage ?? 0)) {
      return { code: 'MESSAGE_TOO_LARGE', message: `the request is larger than ${label} takes` };
    }
    return relay?.refusalOf(this.stream.code);
  }

  /**
   * Called by the provider's prober. A provider that lost the subscription registers it again with the PROBE (rule 5).
   */
  probe(): void {
    this.attempts++;
    this.core.counters.probes++;
    this.provider.probes++;
    this.send(Type.PROBE);
  }

  private send(type: number): void {
    if (this.core.stopping) return;
    const { stream, generation } = this;
    const { relay } = this.provider;
    if (relay !== undefined) {
      if (type === Type.REQUEST) relay.request(this);
      else relay.probe(this);
      return;
    }
    this.provider.session?.sendWritten(
      { type, code: stream.code, line: stream.line, generation },
      payload.writeUpstream(stream.params),
    );
  }

  /** The wait before a resend: `resendAfter`, doubled with every attempt up to the cap, and up to a fifth more. */
  private resendDelay(): number {
    const { resendAfter, resendCap } = this.stream.service.definition;
    const wait = Math.min(resendCap, resendAfter * 2 ** Math.min(this.attempts++, 30));
    return Math.min(MAX_DELAY, wait * (1 + this.core.context.random.next() / 5));
  }

  /** ACCEPTED, a response, a PROBE_REPLY or a PROBE of this generation came, at `at` of the clock, ms. */
  answerReceived(at: number): void {
    const now = Math.ceil(at);
    if (this.askedAt !== NO_PLACE) this.provider.pacer.measure(this, now);
    this.lastActivity = now;
    this.attempts = 0;
    if (this.state !== 'live') this.answered();
  }

  private answered(): void {
    if (!this.move('live')) return;
    this.leaveWindow();
    const { probeAfter } = this.stream.service.definition;
    if (probeAfter > 0) this.core.context.timers.start(this, probeAfter);
    else this.core.context.timers.stop(this);
    this.stream.upstreamLive(this);
  }

  /** The provider has no handler for the code yet: asked again later, and at once when it OFFERs. */
  notProvided(): void {
    if (this.state === 'queued' || this.state === 'waiting') return;
    const was = this.state;
    if (!this.move('waiting')) return;
    if (was !== 'requested') this.attempts = 0;
    this.leaveWindow();
    this.core.context.timers.start(this, this.resendDelay());
    if (was === 'requested') this.stream.upstreamWaits();
    else this.stream.upstreamStale(this, 'provider has no handler');
  }

  /** The provider OFFERed the code. */
  offered(): void {
    if (this.state === 'waiting') this.enqueueAgain();
  }

  private enqueueAgain(): void {
    if (!this.move('queued')) return;
    this.provider.pacer.add(this);
  }

  onTimer(): void {
    // the stream is about to lose it: the provider left, and had many. A stopping dispatcher asks nobody else
    if (!this.provider.up || this.core.stopping) return;
    if (this.state === 'requested') this.resend();
    else if (this.state === 'waiting') this.enqueueAgain();
    else if (this.state === 'live' || this.state === 'stale') this.checkSilence();
  }

  private resend(): void {
    if (this.provider.busy) {
      // now another provider has the request, if there is one, though this one may be at work on it
      this.stream.upstreamStale(this, 'provider silent');
      if (!this.closed) this.core.context.timers.start(this, this.stream.service.definition.resendAfter);
      return;
    }
    if (this.provider.session?.behind) {
      // the answer may be in a received batch that waits to be handled
      this.core.context.timers.start(this, this.stream.service.definition.resendAfter);
      return;
    }
    const { obstacle, provider } = this;
    if (obstacle !== undefined) {
      this.stream.upstreamEnded(this, obstacle);
      return;
    }
    if (provider.relay === undefined) provider.pacer.review(this, Math.ceil(this.core.now()));
    this.sendRequest();
  }

  /**
   * Looks how long the provider has been silent. Responses do not restart the timer, which would cost for each of them.
   */
  private checkSilence(): void {
    const { probeAfter, probeMisses } = this.stream.service.definition;
    const { timers } = this.core.context;
    if (probeAfter === 0) return;
    const silence = this.core.now() - this.lastActivity;
    if (silence < probeAfter) {
      timers.start(this, probeAfter - silence);
      return;
    }
    timers.start(this, probeAfter);
    // received batches wait to be handled, so the provider may not be silent at all
    if (this.provider.session?.behind) return;
    // the probe before this one was not answered
    if (this.attempts > 0) {
      this.stream.service.totals.unansweredProbes++;
      this.provider.unansweredProbes++;
    }
    if (this.state === 'live' && this.attempts >= probeMisses && this.move('stale')) {
      this.stream.upstreamStale(this, 'provider silent');
      if (this.closed) return;
    }
    this.provider.prober.add(this);
  }

  /** The provider is another dispatcher, and says that its source is silent or gone. */
  sourceLost(reason: string): void {
    if (this.state === 'live' && this.move('stale')) this.stream.upstreamStale(this, reason);
  }

  /**
   * The provider is silent on all of its session: another one takes over, or the stream is stale. What may be at work on the
   * answer keeps the request for a while, as it would be done twice.
   */
  providerBusy(): void {
    if (this.closed) return;
    if (this.state === 'requested') {
      this.core.context.timers.start(this, this.provider.session!.liveness.othersWait);
      return;
    }
    if (this.state === 'live') this.move('stale');
    this.stream.upstreamStale(this, 'provider silent');
  }

  /** The provider is heard again: it is asked for what went stale meanwhile. */
  providerBack(): void {
    if (this.state === 'stale') this.provider.prober.add(this);
    else if (this.state === 'requested') {
      this.core.context.timers.start(this, this.stream.service.definition.resendAfter);
    }
  }

  /** Applies changed times of the service. A running timer keeps its phase, and an idle one starts. */
  retime(): void {
    const watched = this.state === 'live' || this.state === 'stale';
    const { probeAfter } = this.stream.service.definition;
    if (watched && probeAfter > 0 && !this.active) this.core.context.timers.start(this, probeAfter);
  }

  private get closed(): boolean {
    return this.state === 'closed';
  }

  private leaveWindow(): void {
    if (this.askedAt !== NO_PLACE) this.provider.pacer.leave(this);
  }

  /** Ends the subscription. With `cancel` a provider that may know of it gets a CANCEL (rule 8). */
  close(cancel: boolean): void {
    if (this.closed || !this.move('closed')) return;
    this.core.context.timers.stop(this);
    this.provider.upstreams.remove(this);
    if (this.queued) this.provider.pacer.withdraw();
    const { relay } = this.provider;
    if (relay !== undefined) relay.closed(this, cancel);
    else if (cancel && this.sent) {
      const { stream, generation } = this;
      this.provider.cancels++;
      this.provider.session?.send({ type: Type.CANCEL, code: stream.code, line: stream.line, generation });
    }
    this.leaveWindow();
  }
}
