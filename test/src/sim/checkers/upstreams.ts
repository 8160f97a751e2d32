import type { Dispatcher } from '@trunkline/dispatcher';
import { Type } from '@trunkline/proto/internal';
import type { Provider } from '../../../../dispatcher/dist/providers/provider.js';
import type { Upstream } from '../../../../dispatcher/dist/providers/upstream.js';
import type { Stream } from '../../../../dispatcher/dist/streams/stream.js';
import type { Wire } from '../network.js';
import { limits } from '../scenario.js';
import { Checker, type Watched, type WireMessage, wireOf } from './checker.js';
import type { UpstreamRecord, WireLedger } from './wire-ledger.js';

/** Tolerance for the prober's tick interval and for rounding, in milliseconds. */
const SLACK = 20;

/** Checks that a stream has at most one upstream subscription per provider, and at least one while a provider is up. */
export class OneUpstream extends Checker {
  readonly name = 'one upstream';
  readonly rules = '1';

  override dispatcherStep({ core }: Dispatcher, streams: readonly Stream[]): void {
    // Skip the check while a provider loss, an offer or a reload has not been applied to all streams yet.
    if (core.bulkTasks.behind) return;
    // During shutdown, providers disconnect before their streams end.
    if (core.stopping) return;
    for (const stream of streams) {
      const { upstreams, service } = stream;
      if (upstreams.length > 1) this.several(stream);
      for (const { provider } of upstreams) {
        this.check(provider.up, () => `${stream.code}: upstream at ${provider.label}, which is down`);
      }
      // The next run of a call waits for the previous one (M-184).
      if (upstreams.length > 0 || stream.run?.isWaiting) continue;
      this.check(service.candidates(stream.code).length === 0, () => `${stream.code}: no upstream`);
    }
  }

  private several({ code, upstreams, service }: Stream): void {
    const providers = new Set(upstreams.map(({ provider }) => provider));
    this.check(providers.size === upstreams.length, () => `${code}: two upstreams at one provider`);
    this.check(
      service.sendHandler.joins === true,
      () => `${code}: ${upstreams.length} upstream subscriptions, but the send handler selects one provider`,
    );
  }

  override dispatcherSample(_dispatcher: Dispatcher, all: readonly Stream[]): void {
    // A detached call continues beside the request's new stream (M-184).
    const streams = all.filter(({ isDetached }) => !isDetached);
    const identities = new Set(streams.map(({ code, params }) => `${code} ${params}`));
    this.check(identities.size === streams.length, () => `${streams.length} streams for ${identities.size} requests`);
  }
}

/** Checks that an unanswered REQUEST is resent on time, never before `resendAfter`, and never after an answer. */
export class Resend extends Checker {
  readonly name = 'resend';
  readonly rules = '3';

  constructor(
    sim: Watched,
    private readonly book: WireLedger,
  ) {
    super(sim);
  }

  private serviceOf(code: number) {
    return this.sim.scenario.configuration.services.find(({ from, to }) => from <= code && code <= to)!;
  }

  override sent(wire: Wire, { type, code, line, generation }: WireMessage): void {
    if (type !== Type.REQUEST || wire.damagedAt !== undefined) return;
    const { requests, lastRequest, askedFrom, heard, waiting } = this.book.record(wire, line, generation);
    // A resend can be decided before an answer that arrives in the same step.
    if (requests === 0 || waiting || heard >= this.sim.world.stepBegan) return;
    this.check(lastRequest > heard, () => `${code}: requested again after an answer`);
    const wait = this.sim.world.now - askedFrom;
    const least = this.serviceOf(code).resendAfter;
    this.check(wait >= least, () => `${code}: sent again after ${wait} ms, not before ${least}`);
  }

  override dispatcherSample(dispatcher: Dispatcher, streams: readonly Stream[]): void {
    // A stopping dispatcher sends no requests to providers.
    if (dispatcher.core.stopping) return;
    for (const { stream, upstream, record } of watchedUpstreams(streams, this.book)) {
      if (upstream.state !== 'requested') continue;
      const most = stream.service.definition.resendCap * 1.2 + SLACK;
      const wait = this.sim.world.now - Math.max(record.lastRequest, this.sim.awakeSince);
      this.check(wait <= most, () => `${stream.code}: not sent again for ${wait} ms`);
    }
  }
}

/** Liveness timeout of a session, in milliseconds. */
const SILENCE = limits.heartbeat! * limits.livenessFactor!;
/**
 * Maximum time for which a stuck request may block queued requests, in milliseconds. The value exceeds the detection
 * time, because answers to earlier requests can delay the detection.
 */
const HELD_FOR = 10_000;

/**
 * Checks that a provider's unanswered requests fit its request window. Stuck requests do not count and must not block
 * other requests.
 */
export class RequestWindow extends Checker {
  readonly name = 'request window';
  readonly rules = '4';

  constructor(
    sim: Watched,
    private readonly book: WireLedger,
  ) {
    super(sim);
  }

  override dispatcherStep(dispatcher: Dispatcher): void {
    for (const provider of providersOf(dispatcher)) {
      const { label, pacer, upstreams } = provider;
      const requested = [...upstreams].filter(({ state }) => state === 'requested');
      const inWindow = requested.filter((upstream) => !pacer.hanging.has(upstream));
      const window = Math.max(0, ...requested.map(({ stream }) => stream.service.definition.requestWindow));
      this.check(inWindow.length <= window, () => `${label}: ${inWindow.length} unanswered, ${window} allowed`);
      const counted = pacer.unanswered;
      this.check(counted === requested.length, () => `${label}: ${requested.length} unanswered, counted ${counted}`);
      if (provider.up) for (const upstream of pacer.hanging) this.hangs(upstream);
    }
  }

  private hangs(upstream: Upstream): void {
    const { code, service } = upstream.stream;
    const { resendCap } = service.definition;
    const wait = this.waitOf(upstream);
    const least = Math.max(resendCap, SILENCE);
    this.check(wait >= least, () => `${code}: counts as stuck after ${wait} ms, minimum ${least}`);
  }

  /** Returns how long an upstream request has been unanswered, in milliseconds. */
  private waitOf({ stream, generation, provider }: Upstream): number {
    const wire = wireOf(provider.session?.link);
    if (wire === undefined) return 0;
    return this.sim.world.now - this.book.record(wire, stream.line, generation).askedSince;
  }

  override dispatcherSample(dispatcher: Dispatcher): void {
    if (dispatcher.core.stopping || this.sim.world.now - this.sim.awakeSince < HELD_FOR) return;
    for (const { pacer, upstreams, label, up } of providersOf(dispatcher)) {
      if (!up || pacer.paused || ![...upstreams].some(({ state }) => state === 'queued')) continue;
      for (const upstream of upstreams) {
        const held = upstream.state === 'requested' && !pacer.hanging.has(upstream);
        const wait = held ? this.waitOf(upstream) : 0;
        this.check(wait <= HELD_FOR, () => `${label}: a stuck request has blocked queued requests for ${wait} ms`);
      }
    }
  }
}

/** Checks that an idle stream is probed on time, and becomes stale after too many unanswered probes. */
export class Probe extends Checker {
  readonly name = 'probe';
  readonly rules = '5';

  constructor(
    sim: Watched,
    private readonly book: WireLedger,
  ) {
    super(sim);
  }

  override dispatcherSample(dispatcher: Dispatcher, streams: readonly Stream[]): void {
    // A stopping dispatcher sends no probes.
    if (dispatcher.core.stopping) return;
    const { now } = this.sim.world;
    for (const { stream, upstream, record } of watchedUpstreams(streams, this.book)) {
      if (upstream.state !== 'live' && upstream.state !== 'stale') continue;
      const { probeAfter, probeMisses } = stream.service.definition;
      const quiet = now - Math.max(record.heard, record.lastProbe, this.sim.awakeSince);
      this.check(quiet <= probeAfter + SLACK, () => `${stream.code}: silent for ${quiet} ms and not probed`);
      const silence = now - Math.max(record.heard, this.sim.awakeSince);
      const most = probeAfter * (probeMisses + 1) + SLACK;
      const late = upstream.state === 'live' && silence > most;
      this.check(!late, () => `${stream.code}: live after ${silence} ms of silence, ${most} allowed`);
      const early = upstream.state === 'stale' && record.probes === 0;
      this.check(!early, () => `${stream.code}: stale without a probe`);
    }
  }
}

/**
 * Checks that an upstream subscription is live only after an answer of its own generation, even on a damaged
 * connection.
 */
export class OwnAnswers extends Checker {
  readonly name = 'own answers';
  readonly rules = '7';

  constructor(
    sim: Watched,
    private readonly book: WireLedger,
  ) {
    super(sim);
  }

  override dispatcherStep(_dispatcher: Dispatcher, streams: readonly Stream[]): void {
    for (const stream of streams) {
      for (const { state, provider, generation } of stream.upstreams) {
        const wire = state === 'live' ? wireOf(provider.session?.link) : undefined;
        const own = wire === undefined || this.book.record(wire, stream.line, generation).heard > 0;
        this.check(own, () => `${stream.code}: live without an answer of generation ${generation}`);
      }
    }
  }
}

export function providersOf(dispatcher: Dispatcher): Set<Provider> {
  const providers = new Set<Provider>();
  for (const { provider } of dispatcher.peers.values()) if (provider !== undefined) providers.add(provider);
  return providers;
}

/** Yields the upstream subscriptions on undamaged connections, each with its record of wire traffic. */
function* watchedUpstreams(
  streams: readonly Stream[],
  book: WireLedger,
): Generator<{ stream: Stream; upstream: Upstream; record: UpstreamRecord }> {
  for (const stream of streams) {
    for (const upstream of stream.upstreams) {
      const wire = wireOf(upstream.provider.session?.link);
      if (wire === undefined || wire.damagedAt !== undefined) continue;
      yield { stream, upstream, record: book.record(wire, stream.line, upstream.generation) };
    }
  }
}
