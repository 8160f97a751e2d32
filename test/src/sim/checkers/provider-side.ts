import type { Dispatcher } from '@trunkline/dispatcher';
import { isNewerGeneration, payload, Type } from '@trunkline/proto/internal';
import type { Stream } from '../../../../dispatcher/dist/streams/stream.js';
import type { Entry, StreamLedger } from '../ledger.js';
import type { Wire } from '../network.js';
import type { Run } from '../provider-role.js';
import { PARAMS, REFUSED_PARAMS } from '../scenario.js';
import { Checker, type WireMessage, wireOf } from './checker.js';

const texts = new Set([...PARAMS, REFUSED_PARAMS].map(({ text }) => text));

/**
 * Checks that a provider's handler runs once per distinct request and session, and only for streams that have
 * subscribers.
 */
export class ProviderCalls extends Checker {
  readonly name = 'provider calls';
  readonly rules = '1, 6';
  private readonly started = new WeakMap<object, Map<string, number>>();
  /** The generations of the detached calls, which run on beside the new call of their request (M-184). */
  private readonly detached = new Set<number>();

  override dispatcherStep(_dispatcher: Dispatcher, streams: readonly Stream[]): void {
    for (const stream of streams)
      if (stream.isDetached) for (const { generation } of stream.upstreams) this.detached.add(generation);
  }

  override runStarted(run: Run): void {
    const { session, code, text, line } = run;
    if (wireOf(session.link)?.damagedAt !== undefined) return;
    for (const other of this.sim.runs) {
      if ([run, other].some(({ subscription }) => this.detached.has(subscription.generation))) continue;
      const twice =
        other !== run && !other.over && other.session === session && other.code === code && other.text === text;
      this.check(!twice, () => `${code} ${text}: runs twice in one session of ${run.provider.name}`);
    }
    const keys = this.keys(run);
    const key = `${line}:${run.subscription.generation}`;
    this.check(!keys.has(key), () => `${code} ${text}: called twice for generation ${run.subscription.generation}`);
    keys.set(key, run.id);
  }

  private keys({ session }: Run): Map<string, number> {
    let keys = this.started.get(session);
    if (keys === undefined) {
      keys = new Map();
      this.started.set(session, keys);
    }
    return keys;
  }

  /** A handler may run again for a subscription that the provider has forgotten or withdrawn. */
  override forgotten(runs: Iterable<Run>): void {
    for (const run of runs) this.keys(run).delete(`${run.line}:${run.subscription.generation}`);
  }

  override quiet(): void {
    const counts = new Map<string, number>();
    for (const { code, text } of this.sim.runs) {
      const identity = `${code} ${text}`;
      counts.set(identity, (counts.get(identity) ?? 0) + 1);
    }
    const wanted = new Set([...this.sim.handles].map(({ options }) => `${options.code} ${options.text}`));
    for (const identity of counts.keys())
      this.check(wanted.has(identity), () => `${identity}: has an upstream subscription but no subscriber`);
    for (const identity of wanted) {
      const count = counts.get(identity) ?? 0;
      const most = this.sendHandlerOf(identity) === 'all' ? this.sim.members.length : 1;
      this.check(count >= 1 && count <= most, () => `${identity}: has subscribers and ${count} upstream subscriptions`);
    }
  }

  private sendHandlerOf(identity: string): string | undefined {
    const code = Number.parseInt(identity, 10);
    return this.sim.dispatcher?.registry.service(code)?.definition.sendHandler;
  }
}

/** Checks that an upstream request contains only the code and the params, and no subscriber options. */
export class OptionsStay extends Checker {
  readonly name = 'options stay';
  readonly rules = '14';

  override sent(_wire: Wire, { type, code, batch, at }: WireMessage): void {
    if (type !== Type.REQUEST && type !== Type.PROBE) return;
    const { params } = payload.readPayload(payload.upstream, batch, at);
    const text = new TextDecoder().decode(params);
    this.check(texts.has(text), () => `${code}: unexpected upstream params ${text}`);
  }
}

/** Checks that a stream without subscribers ends exactly after `linger`. */
export class Linger extends Checker {
  readonly name = 'linger';
  readonly rules = '8';
  /**
   * The streams after the previous step. For a stream without subscribers, the value records when the last subscriber
   * left.
   */
  private known = new Map<Stream, Left | undefined>();

  override dispatcherStarted(): void {
    this.known.clear();
  }

  override dispatcherStep({ core }: Dispatcher, streams: readonly Stream[]): void {
    const { now } = this.sim.world;
    const known = new Map<Stream, Left | undefined>();
    for (const stream of streams) {
      const left = stream.members > 0 ? undefined : this.left(stream);
      known.set(stream, left);
      if (left === undefined) continue;
      const { at } = left;
      const linger = Math.max(left.linger, left.resendTime);
      const wait = now - Math.max(at, this.sim.awakeSince);
      // When many streams end at once, the bulk task queue delays some of them.
      const due = core.bulkTasks.behind || (linger > 0 && wait <= linger + 1);
      this.check(due, () => `${stream.code}: still open ${wait} ms after the last subscriber left, linger ${linger}`);
    }
    // A stopping dispatcher ends all streams immediately.
    if (!core.stopping) for (const [stream, left] of this.known) if (!known.has(stream)) this.gone(stream, left);
    this.known = known;
  }

  private left(stream: Stream): Left {
    const { joins } = this.sim.ledgers.of(stream);
    const before = this.known.get(stream);
    // Compare the join counts, because a subscriber can join and leave within one step.
    if (before?.joins === joins) return before;
    const resendTime = stream.state.resends?.timeLeft(stream, RESEND_WAIT) ?? 0;
    return { at: this.sim.world.stepBegan, linger: lingerOf(stream), resendTime, joins };
  }

  private gone(stream: Stream, left: Left | undefined): void {
    // A stream that no provider has accepted does not linger.
    if (this.sim.ledgers.of(stream).ended || stream.status === 'pending') return;
    const { now, stepBegan } = this.sim.world;
    const { at, linger } = left ?? { at: stepBegan, linger: lingerOf(stream) };
    this.check(
      now - at >= linger,
      () => `${stream.code}: closed ${now - at} ms after the last subscriber left, linger ${linger}`,
    );
  }
}

/** Time for which a run waits for the resend of a lost caller, in ms (M-185). */
const RESEND_WAIT = 10_000;

/** No subscriber can return to a detached run. */
const lingerOf = ({ service, run, isDetached }: Stream): number => (run && isDetached ? 0 : service.definition.linger);

interface Left {
  readonly at: number;
  readonly resendTime: number;
  readonly linger: number;
  /** Number of joins on the stream up to that time. */
  readonly joins: number;
}

/** Checks that no response is lost, duplicated or reordered between a provider's handler and the stream. */
export class Arrivals extends Checker {
  readonly name = 'arrivals';
  readonly rules = '7, 9';
  private readonly lastOf = new Map<number, number>();
  private readonly runs = new Map<number, Run>();
  private readonly generations = new WeakMap<StreamLedger, Map<string, number>>();

  override runStarted(run: Run): void {
    this.runs.set(run.id, run);
  }

  override arrived(ledger: StreamLedger, { body, generation, sequence }: Entry): void {
    this.check(sequence === ledger.sequence, () => `${body.c}: sequence ${sequence}, not ${ledger.sequence}`);
    this.check(body.g === generation, () => `${body.c}: generation ${generation} of a run of ${body.g}`);
    const run = this.runs.get(body.s);
    const wire = wireOf(run?.session.link);
    const last = this.lastOf.get(body.s) ?? 0;
    this.lastOf.set(body.s, body.n);
    // A closed link no longer shows whether its connection was damaged.
    if (wire === undefined || wire.damagedAt !== undefined) return;
    this.check(body.n === last + 1, () => `${body.c}: response ${body.n} of run ${body.s} after ${last}`);
    let newest = this.generations.get(ledger);
    if (newest === undefined) {
      newest = new Map();
      this.generations.set(ledger, newest);
    }
    const before = newest.get(body.p) ?? generation;
    this.check(
      !isNewerGeneration(before, generation),
      () => `${body.c}: ${body.p} of generation ${generation} after ${before}`,
    );
    newest.set(body.p, generation);
  }

  override quiet(): void {
    for (const { id, taken, session, code, text } of this.sim.runs) {
      if (wireOf(session.link)?.damagedAt !== undefined) continue;
      const arrived = this.lastOf.get(id) ?? 0;
      this.check(
        arrived === taken,
        () => `${code} ${text}: the provider sent ${taken} responses and ${arrived} arrived`,
      );
    }
  }
}
