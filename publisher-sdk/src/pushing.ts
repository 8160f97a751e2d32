import {
  encodeParams,
  Flag,
  HEADER_BYTES,
  integer,
  KnownOptions,
  knownCode,
  type Lenient,
  type Log,
  MAX_DELAY,
  MessageEncoder,
  OFFSET,
  onAbort,
  payload,
  readU32,
  readU53,
  type Session,
  type SessionContext,
  shown,
  Timer,
  TrunklineError,
  Type,
  text,
} from '@trunkline/proto/internal';
import { checkSignal } from './publish-options.js';
import { MAX_UNCONFIRMED, MAX_UNCONFIRMED_BYTES } from './publishing.js';
import type { PushOptions, PushResult } from './push.js';

const DEFAULT_TIMEOUT = 10_000;
/**
 * Maximum number of sent pushes without an answer. Their size is limited to the dispatcher's receive window.
 * @limit Pushes of a provider that are at the dispatcher | {count}, or `session.receiveWindow` | Further ones wait in
 * the SDK, within their timeout.
 */
const MAX_UNANSWERED = 4096;
/** The dispatcher gives up this much earlier, so that its more precise error arrives in time: a fraction, and in ms. */
const MARGIN = 1 / 10;
const MAX_MARGIN = 1000;
const NOT_SENT = 'the event was not sent';
const UNANSWERED = 'no result was received: the event may have been delivered';

const known = new KnownOptions<PushOptions>('push', {
  params: true,
  key: true,
  tag: true,
  attrs: true,
  contentType: true,
  json: true,
  timeoutMs: true,
  signal: true,
  declared: true,
  bodyId: true,
});

const encoder = new MessageEncoder();

type Content = Omit<payload.Push, 'timeoutMs'>;

interface Push {
  readonly code: number;
  readonly bytes: number;
  readonly timer: Timer;
  settle(outcome: PushResult | TrunklineError): void;
}

/** Sends events to pushed services, each at most once and in the order of the calls (PROTOCOL.md §47). */
export class Pushing {
  /** All pushes take one session for as long as it lasts, which keeps their order. */
  private session: Session | undefined = undefined;
  private context: SessionContext | undefined = undefined;
  private readonly unsent = new Map<Push, Content>();
  /** The sent pushes by number. One that has timed out stays until its answer, because the dispatcher still holds it. */
  private readonly unanswered = new Map<number, Push>();
  private unsentBytes = 0;
  private unansweredBytes = 0;
  private lastNumber = 0;

  constructor(
    /** Identifies the provider within its process, as for its publishes. */
    private readonly line: number,
    private readonly log: Log,
    private readonly sessions: ReadonlyMap<Session, unknown>,
  ) {}

  use(context: SessionContext): void {
    this.context = context;
  }

  /** @throws TrunklineError OPTION_INVALID, PARAMS_INVALID, META_INVALID, BODY_INVALID, ABORTED or LIMIT_EXCEEDED */
  push(code: number, body: unknown, options: Lenient<PushOptions>): Promise<PushResult> {
    if (typeof options !== 'object' || options === null)
      throw TrunklineError.ofCall('OPTION_INVALID', `the options of push must be an object, not ${shown(options)}`);
    known.check(options, this.log);
    const { timeoutMs = DEFAULT_TIMEOUT, signal } = options;
    integer('code', code, 1, 0xffffffff);
    integer('timeoutMs', timeoutMs, 1, MAX_DELAY);
    checkSignal(signal);
    const content = this.encode(body, options);
    this.checkCapacity();
    const { timers } = this.context!;
    return new Promise((resolve, reject) => {
      const push: Push = {
        code,
        bytes: content.params.length + content.meta.length + content.body.length,
        timer: new Timer({ onTimer: () => this.fail(push, 'TIMEOUT', { retryable: true }) }),
        settle(outcome) {
          timers.stop(push.timer);
          unlisten?.();
          if (outcome instanceof TrunklineError) reject(outcome);
          else resolve(outcome);
        },
      };
      const unlisten = signal && onAbort(signal, () => this.fail(push, 'ABORTED', { cause: signal.reason }));
      timers.start(push.timer, timeoutMs);
      this.unsent.set(push, content);
      this.unsentBytes += push.bytes;
      this.send();
    });
  }

  private encode(body: unknown, options: Lenient<PushOptions>): Content {
    const { key, tag, attrs, contentType, declared = '', bodyId = 0 } = options;
    text('declared', declared);
    const params = encodeParams(options.params);
    const bytes = new Uint8Array(encoder.encode(body, { key, tag, attrs, contentType }, this.log));
    const { metaLength, flags } = encoder;
    encoder.write(bytes, 0);
    const json = options.json === true || (flags & Flag.JSON) !== 0;
    return { params, meta: bytes.subarray(0, metaLength), body: bytes.subarray(metaLength), json, declared, bodyId };
  }

  private checkCapacity(): void {
    const count = this.unsent.size + this.unanswered.size;
    const bytes = this.unsentBytes + this.unansweredBytes;
    if (count < MAX_UNCONFIRMED && bytes < MAX_UNCONFIRMED_BYTES) return;
    const message = `${count} pushes of ${bytes} bytes are already in progress: await some before pushing more`;
    throw TrunklineError.ofCall('LIMIT_EXCEEDED', message, { retryable: true });
  }

  /** Sends the waiting pushes for which there is a session with room. */
  send(): void {
    if (this.unsent.size === 0) return;
    this.session ??= this.sessions.keys().next().value;
    const { session } = this;
    if (session === undefined || !this.hasRoom(session)) return;
    for (const [push, content] of this.unsent) {
      this.dequeue(push);
      this.write(session, push, content);
      if (!this.hasRoom(session)) return;
    }
  }

  private hasRoom({ state, peerWindow }: Session): boolean {
    return state === 'open' && this.unanswered.size < MAX_UNANSWERED && this.unansweredBytes <= peerWindow;
  }

  private write(session: Session, push: Push, content: Content): void {
    const left = push.timer.deadline - this.context!.clock.now();
    const timeoutMs = Math.max(1, Math.floor(left - Math.min(MAX_MARGIN, left * MARGIN)));
    const bytes = payload.push.encode({ ...content, timeoutMs });
    const length = HEADER_BYTES + bytes.length;
    if (length > session.peerMaxMessage) {
      const message = `the event and its params take ${length} bytes, but the dispatcher accepts at most ${session.peerMaxMessage}`;
      push.settle(TrunklineError.ofCall('MESSAGE_TOO_LARGE', message));
      return;
    }
    this.unanswered.set(++this.lastNumber, push);
    this.unansweredBytes += push.bytes;
    session.send({ type: Type.PUSH, code: push.code, line: this.line, sequence: this.lastNumber }, bytes);
  }

  /** Handles PUSHED. Returns false if the message is not for this provider. */
  pushed(session: Session, batch: Uint8Array, at: number): boolean {
    if (readU32(batch, at + OFFSET.line) !== this.line) return false;
    const number = readU53(batch, at + OFFSET.sequence);
    const push = session === this.session ? this.unanswered.get(number) : undefined;
    if (push === undefined) return true;
    this.unanswered.delete(number);
    this.unansweredBytes -= push.bytes;
    const fields = session.decode(payload.pushed, batch, at);
    if (fields === undefined) push.settle(TrunklineError.ofCall('DISCONNECTED', UNANSWERED, { retryable: true }));
    else push.settle(outcomeOf(fields));
    // Refilling half of the window at once saves a scan of the map's deleted entries for each answer.
    if (this.unanswered.size <= MAX_UNANSWERED / 2) this.send();
    return true;
  }

  /** Called when a session has ended and is no longer among the provider's sessions. */
  lost(session: Session, reason: TrunklineError): void {
    if (session === this.session) this.abandon({ cause: reason, retryable: true });
    this.send();
  }

  /** Rejects all pushes in progress, because no result can arrive after the provider has closed. */
  close(cause: TrunklineError): void {
    this.abandon({ cause });
    for (const push of this.unsent.keys()) push.settle(TrunklineError.ofCall('DISCONNECTED', NOT_SENT, { cause }));
    this.unsent.clear();
    this.unsentBytes = 0;
  }

  private abandon(details: { cause: TrunklineError; retryable?: boolean }): void {
    this.session = undefined;
    for (const push of this.unanswered.values())
      push.settle(TrunklineError.ofCall('DISCONNECTED', UNANSWERED, details));
    this.unanswered.clear();
    this.unansweredBytes = 0;
  }

  private fail(push: Push, code: 'TIMEOUT' | 'ABORTED', details: { cause?: unknown; retryable?: boolean }): void {
    push.settle(TrunklineError.ofCall(code, this.dequeue(push) ? NOT_SENT : UNANSWERED, details));
  }

  /** Returns false if the push has been sent. */
  private dequeue(push: Push): boolean {
    if (!this.unsent.delete(push)) return false;
    this.unsentBytes -= push.bytes;
    return true;
  }
}

function outcomeOf({ sequence, subscribed, code, message, retryable }: payload.Pushed): PushResult | TrunklineError {
  if (code === '') return { sequence, subscribed };
  return TrunklineError.ofCall(knownCode(code, 'REFUSED'), message || undefined, { retryable });
}
