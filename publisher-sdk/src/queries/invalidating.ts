import {
  encodeParams,
  HEADER_BYTES,
  integer,
  knownCode,
  OFFSET,
  paramsKey,
  payload,
  readU32,
  readU53,
  type Session,
  type SessionContext,
  Timer,
  TrunklineError,
  Type,
} from '@trunkline/proto/internal';

/** Time for which a caller waits for the confirmation, in milliseconds. */
const PATIENCE = 1000;
/** Time after which another node is tried. It is shorter, so that one frozen node lets no command resolve early. */
const RETRY_AFTER = 500;
/** Time after which an attempt is repeated at the same dispatcher, which waits up to 8 seconds for other nodes. */
const REPEAT_AFTER = 10_000;
/**
 * Beyond this number of unconfirmed invalidations, further ones cover their whole service, and so are merged.
 * @limit Unconfirmed invalidations of a provider | {count}, with params of {bytes MAX_PARAMS} each | Further ones cover
 * their whole service.
 */
const MAX_PENDING = 10_000;
/** Params beyond this size, in bytes, also cover the whole service. */
const MAX_PARAMS = 16 * 1024;

/** Names the method behind a contract's `invalidate`. The symbol is shared, because the provider may come from another copy of the SDK. */
export const SEND_INVALIDATION = Symbol.for('trunkline.invalidate');

/** The dispatchers that must each receive an invalidation: the nodes of one cluster, or one that has dialed the provider. */
type Target = 'outgoing' | Session;

interface Pending {
  readonly code: number;
  readonly target: Target;
  readonly fields: payload.Invalidation;
  /** Equal invalidations are merged while they are unsent. */
  readonly name: string;
  readonly number: number;
  readonly timer: Timer;
  readonly since: number;
  readonly result: Promise<boolean>;
  resolve(isConfirmed: boolean): void;
  /** The session and time of the attempt that has no answer yet. */
  attempt: { readonly session: Session; readonly at: number } | undefined;
}

interface Sender {
  /** Identifies the provider within its process, as for its publishes. */
  readonly line: number;
  readonly sessions: ReadonlyMap<Session, unknown>;
  report(error: TrunklineError): void;
}

/** A `Date` excludes no request, because a request can spell the same day or instant in many ways. */
function withoutDates(params: unknown): unknown {
  if (typeof params !== 'object' || params === null || Object.getPrototypeOf(params) !== Object.prototype)
    return params;
  const kept = Object.entries(params).filter(([, value]) => ![value].flat().some((item) => item instanceof Date));
  return Object.fromEntries(kept.map(([name, value]) => [name, withoutDates(value)]));
}

/** Sends invalidations through any connected node, and repeats each until it is confirmed. */
export class Invalidating {
  private context: SessionContext | undefined = undefined;
  private readonly pending = new Map<number, Pending>();
  private readonly unsent = new Map<string, Pending>();
  private lastNumber = 0;
  /** The outgoing session in use. It changes when it fails to confirm. */
  private preferred: Session | undefined = undefined;
  /** Whether a failure has been reported since the last confirmation. */
  private isFailing = false;

  constructor(private readonly sender: Sender) {}

  use(context: SessionContext): void {
    this.context = context;
  }

  /** Never rejects, because the change that it announces has happened. */
  async invalidate(code: number, params: unknown, transformed: boolean): Promise<boolean> {
    try {
      integer('code', code, 1, 0xffffffff);
      if (this.context === undefined) throw new TrunklineError('CLOSED', 'the provider is closed or has no connection');
      const bytes = encodeParams(withoutDates(params));
      const all = params === undefined || bytes.length > MAX_PARAMS || this.pending.size >= MAX_PENDING;
      const fields = { params: all ? bytes.subarray(0, 0) : bytes, all, transformed, complete: false };
      const sessions = [...this.sender.sessions.keys()];
      const dialers = sessions.filter(({ isInitiator }) => !isInitiator);
      const targets: Target[] =
        dialers.length === 0 || dialers.length < sessions.length ? ['outgoing', ...dialers] : dialers;
      const id = Math.floor(this.context.random.next() * Number.MAX_SAFE_INTEGER);
      const results = await Promise.all(targets.map((target) => this.add(code, target, { ...fields, id })));
      return !results.includes(false);
    } catch (error) {
      this.report(code, error as TrunklineError);
      return false;
    }
  }

  private add(code: number, target: Target, fields: payload.Invalidation): Promise<boolean> {
    const name = `${code} ${target === 'outgoing' ? '' : paramsKey(target.nonce)} ${paramsKey(fields.params)}`;
    const equal = this.unsent.get(name);
    if (equal !== undefined) {
      // A dispatcher may have applied the earlier one, and would ignore its ID.
      equal.fields.id = fields.id;
      return equal.result;
    }
    const timer = new Timer({ onTimer: () => this.review(pending) });
    let resolve: Pending['resolve'] = () => {};
    const result = new Promise<boolean>((settle) => {
      resolve = settle;
    });
    const pending: Pending = {
      code,
      target,
      fields,
      name,
      number: ++this.lastNumber,
      timer,
      since: this.context!.clock.now(),
      result,
      resolve,
      attempt: undefined,
    };
    this.pending.set(pending.number, pending);
    this.context!.timers.start(timer, RETRY_AFTER);
    // At the limit, it waits for its timer, so that those which follow are merged with it.
    if (this.pending.size > MAX_PENDING) this.unsent.set(name, pending);
    else this.send(pending);
    return result;
  }

  private sessionFor({ target }: Pending, without?: Session): Session | undefined {
    if (target !== 'outgoing') return target;
    const { sessions } = this.sender;
    const works = (session: Session) => sessions.has(session) && !session.busy && session !== without;
    if (this.preferred === undefined || !works(this.preferred)) {
      const all = [...sessions.keys()];
      const next = all.indexOf(this.preferred!) + 1;
      this.preferred = [...all.slice(next), ...all.slice(0, next)].find(works) ?? all[0];
    }
    return this.preferred;
  }

  private send(pending: Pending, session = this.sessionFor(pending)): void {
    if (session?.state !== 'open') {
      this.hold(pending);
      return;
    }
    if (this.unsent.get(pending.name) === pending) this.unsent.delete(pending.name);
    const { code, number, fields } = pending;
    const fits = HEADER_BYTES + 32 + fields.params.length <= session.peerMaxMessage;
    const bytes = payload.invalidation.encode(fits ? fields : { all: true, id: fields.id });
    pending.attempt = { session, at: this.context!.clock.now() };
    session.send({ type: Type.INVALIDATE, code, line: this.sender.line, sequence: number }, bytes);
  }

  /** Keeps an invalidation for its next attempt. */
  private hold(pending: Pending): void {
    pending.attempt = undefined;
    if (!this.unsent.has(pending.name)) this.unsent.set(pending.name, pending);
  }

  /** Called periodically while an invalidation is unconfirmed. */
  private review(pending: Pending): void {
    const { timers, clock } = this.context!;
    const { attempt } = pending;
    // A timer can fire slightly early.
    if (clock.now() - pending.since > PATIENCE - RETRY_AFTER / 10) {
      pending.resolve(false);
      this.reportDelay(pending.code, 'no dispatcher has confirmed it within a second');
    }
    timers.start(pending.timer, RETRY_AFTER);
    const session = this.sessionFor(pending, attempt?.session);
    if (attempt === undefined || session !== attempt.session || clock.now() - attempt.at >= REPEAT_AFTER)
      this.send(pending, session);
  }

  /** Handles INVALIDATED. Returns false if the message is not for this provider. */
  answered(session: Session, batch: Uint8Array, at: number): boolean {
    if (readU32(batch, at + OFFSET.line) !== this.sender.line) return false;
    const pending = this.pending.get(readU53(batch, at + OFFSET.sequence));
    const answer = pending && session.decode(payload.end, batch, at);
    if (pending === undefined || answer === undefined) return true;
    if (answer.retryable) {
      if (pending.attempt?.session === session) this.hold(pending);
      if (this.preferred === session) this.sessionFor(pending, session);
      this.reportDelay(pending.code, answer.message);
      return true;
    }
    if (answer.code === '') this.isFailing = false;
    else this.report(pending.code, new TrunklineError(knownCode(answer.code, 'REFUSED'), answer.message));
    this.finish(pending, answer.code === '');
    return true;
  }

  private finish(pending: Pending, isConfirmed: boolean): void {
    this.context!.timers.stop(pending.timer);
    this.pending.delete(pending.number);
    if (this.unsent.get(pending.name) === pending) this.unsent.delete(pending.name);
    pending.resolve(isConfirmed);
  }

  opened(): void {
    for (const pending of [...this.pending.values()]) if (pending.attempt === undefined) this.send(pending);
  }

  /** Called when a session is no longer among the provider's sessions. */
  lost(session: Session): void {
    for (const pending of [...this.pending.values()]) {
      if (pending.target === session) {
        // The dispatcher may still have a cached answer when it dials again.
        this.finish(pending, false);
        void this.add(pending.code, 'outgoing', pending.fields);
      } else if (pending.attempt?.session === session) this.send(pending);
    }
  }

  close(): void {
    const { size } = this.unsent;
    for (const pending of [...this.pending.values()]) this.finish(pending, false);
    this.context = undefined;
    if (size > 0)
      this.sender.report(new TrunklineError('CLOSED', `the provider has closed with ${size} unsent invalidations`));
  }

  private reportDelay(code: number, cause: string): void {
    if (this.isFailing) return;
    this.isFailing = true;
    this.sender.report(
      new TrunklineError('TIMEOUT', `an invalidation of service ${code} is delayed and will be repeated: ${cause}`, {
        retryable: true,
      }),
    );
  }

  private report(code: number, cause: TrunklineError): void {
    const message = `invalidating service ${code} has failed: ${cause.message}`;
    this.sender.report(new TrunklineError(knownCode(cause.code, 'PARAMS_INVALID'), message, { cause }));
  }
}
