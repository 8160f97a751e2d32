import { type ErrorCode, Fifo, payload, type Session, Timer, type TimerOwner, Type } from '@trunkline/proto';
import type { Core } from '../../core/core.js';
import type { Missing, Upstream } from '../../providers/upstream.js';
import type { StreamMember } from '../delivery/member.js';
import type { Stream } from '../stream.js';

/**
 * Interval between checks for requests that have no provider, in ms. The first check skips a new request, so
 * subscribers get no warning if the provider connects just after them.
 */
const PERIOD = 400;
/** Maximum number of streams checked per event-loop iteration. */
const MAX_STREAMS_PER_TURN = 5000;
/** Maximum length of the `ranges` array in one NOTICE. Each range of request IDs takes two numbers. */
const MAX_NUMBERS = 2048;

/** One session's pending request IDs by service code, as pairs of first and last ID. */
type WaitingRequests = Map<number, number[]>;

/**
 * Sends NOTICE to tell subscribers why their requests are pending (PROTOCOL.md §18.1). Either the service has no
 * provider, or a provider has since connected but has not answered. Notices are batched per session and service code,
 * so 100,000 pending requests need only a few messages and one timer.
 */
export class Notices implements TimerOwner {
  private readonly waiting = new Fifo<Stream>();
  /** Number of streams in `waiting` that have waited for a full notice interval and are due to be checked. */
  private due = 0;
  private readonly timer = new Timer(this);
  /** Returns the reason why this dispatcher cannot use any provider, if there is one. */
  obstacle: () => string | undefined = () => undefined;

  constructor(private readonly core: Core) {}

  /** Schedules a check of a pending stream that has just gained or lost its provider. */
  add(stream: Stream): void {
    this.waiting.push(stream);
    if (!this.timer.active) this.core.context.timers.start(this.timer, PERIOD);
  }

  /** Repeats the stream's last notice for a request that joined after the notice was sent. */
  join(stream: Stream, { peer }: StreamMember, request: number): void {
    if (stream.lastNotice === '' || !takesNotices(peer.session)) return;
    send(peer.session, stream.code, stream.lastNotice, [request, request], this.obstacle());
  }

  onTimer(): void {
    const count = Math.min(this.due, MAX_STREAMS_PER_TURN);
    this.due -= count;
    if (count > 0) this.check(count);
    const { timers } = this.core.context;
    if (this.due > 0) {
      timers.start(this.timer, 0);
      return;
    }
    this.due = this.waiting.size;
    if (this.due > 0) timers.start(this.timer, PERIOD);
  }

  private check(count: number): void {
    const absent = new Map<Session, WaitingRequests>();
    const silent = new Map<Session, WaitingRequests>();
    for (let index = 0; index < count; index++) {
      const stream = this.waiting.shift()!;
      const missing = stream.missing;
      if (missing === stream.lastNotice || missing === '') continue;
      stream.lastNotice = missing;
      collect(stream, missing === 'NOT_PROVIDED' ? absent : silent);
    }
    sendAll(absent, 'NOT_PROVIDED', this.obstacle());
    sendAll(silent, 'TIMEOUT');
  }

  close(): void {
    this.core.context.timers.stop(this.timer);
    this.waiting.take();
  }
}

/**
 * Returns the reason to report to subscribers whose requests are still pending. NOT_PROVIDED means that there is no
 * provider. TIMEOUT means that a provider has connected since then but has not answered.
 */
export function missingOf(stream: Stream): Missing {
  if (stream.status !== 'pending' || stream.members === 0) return '';
  if (stream.upstreams.every((upstream) => lacksProvider(stream, upstream))) return 'NOT_PROVIDED';
  return stream.lastNotice === '' ? '' : 'TIMEOUT';
}

function lacksProvider({ service: { placement }, code, lastNotice }: Stream, upstream: Upstream): boolean {
  // A relayed request stays pending upstream while its local state cycles through retries, so the notice comes first.
  const notice = upstream.provider.relay?.noticeOf(upstream) ?? '';
  if (notice !== '') return notice === 'NOT_PROVIDED';
  if (upstream.state === 'waiting') return true;
  // A new owner node has yet to send its own notice.
  return lastNotice !== '' && placement?.isRemote(upstream.provider) === true && !placement.hasProvider(code);
}

function takesNotices(session: Session): boolean {
  return session.peerFeatures.includes('notice');
}

/** Adds the stream's pending request IDs to `sessions`. */
function collect(stream: Stream, sessions: Map<Session, WaitingRequests>): void {
  for (const lane of stream.allLanes()) {
    for (const member of lane.members) {
      const { session } = member.peer;
      if (!takesNotices(session)) continue;
      let codes = sessions.get(session);
      if (codes === undefined) {
        codes = new Map();
        sessions.set(session, codes);
      }
      let ranges = codes.get(stream.code);
      if (ranges === undefined) {
        ranges = [];
        codes.set(stream.code, ranges);
      }
      for (const request of member.pending()) {
        if (ranges.length > 0 && ranges[ranges.length - 1] === request - 1) ranges[ranges.length - 1] = request;
        else ranges.push(request, request);
      }
    }
  }
}

function sendAll(sessions: Map<Session, WaitingRequests>, reason: 'NOT_PROVIDED' | 'TIMEOUT', cause?: string): void {
  for (const [session, codes] of sessions) {
    for (const [code, ranges] of codes) {
      for (let at = 0; at < ranges.length; at += MAX_NUMBERS) {
        send(session, code, reason, ranges.slice(at, at + MAX_NUMBERS), cause);
      }
    }
  }
}

function send(session: Session, code: number, reason: ErrorCode, ranges: number[], cause: string | undefined): void {
  const what =
    reason === 'NOT_PROVIDED' ? `no provider for service ${code}` : `the provider of service ${code} has not responded`;
  const message = cause === undefined ? what : `${what}: ${cause}`;
  session.send({ type: Type.NOTICE, code }, payload.notice.encode({ ranges, code: reason, message }));
}
