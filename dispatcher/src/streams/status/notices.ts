import { type ErrorCode, Fifo, payload, type Session, Timer, type TimerOwner, Type } from '@trunkline/proto/internal';
import type { Core } from '../../core/core.js';
import type { Missing, Upstream } from '../../providers/upstream.js';
import { NOT_FORWARDED } from '../commands/command.js';
import type { StreamMember } from '../delivery/member.js';
import type { Stream } from '../stream.js';
import { OVERDUE } from './overdue-state.js';

/**
 * Interval between checks for requests that have no provider, in ms. The first check skips a new request, so
 * subscribers get no warning if the provider connects just after them.
 */
const PERIOD = 400;
/** Maximum number of streams checked per event-loop iteration. */
const MAX_STREAMS_PER_TURN = 5000;
/** Maximum length of the `ranges` array in one NOTICE. Each range of request IDs takes two numbers. */
const MAX_NUMBERS = 2048;

/** Precedes a standby's error in the message of a notice. */
const STANDBY = 'a standby answered ';

/** One session's pending request IDs by service code, as pairs of first and last ID. */
type WaitingRequests = Map<number, number[]>;

/** The subscribers that receive the same notices at the same time. */
interface Audience {
  readonly isDownstream: boolean;
  /** Interval between checks, in ms. */
  readonly period: number;
  /** The stream's property with the code that these subscribers were last sent. */
  readonly last: 'lastNotice' | 'lastRelayNotice';
  missingOf(stream: Stream, last: Missing): Missing;
}

const CLIENTS: Audience = { isDownstream: false, period: PERIOD, last: 'lastNotice', missingOf };
/** Other dispatchers are notified at once, because a notice decides whether they fail over. */
const RELAYS: Audience = { isDownstream: true, period: 0, last: 'lastRelayNotice', missingOf: missingForRelays };

/**
 * Sends NOTICE to tell subscribers why their requests are pending (PROTOCOL.md §18.1). Either the service has no
 * provider, or a provider has since connected but has not answered.
 */
export class Notices {
  /** Returns the reason why this dispatcher cannot use any provider, if there is one. */
  obstacle: () => string | undefined = () => undefined;
  private readonly clients: NoticeQueue;
  private readonly relays: NoticeQueue;

  constructor(core: Core) {
    this.clients = new NoticeQueue(core, CLIENTS, () => this.obstacle());
    this.relays = new NoticeQueue(core, RELAYS, () => this.obstacle());
  }

  /** Schedules a check of a pending stream that has just gained or lost its provider. */
  add(stream: Stream): void {
    this.clients.add(stream);
    if (stream.state.lastRelayNotice !== '' || hasRelay(stream)) this.relays.add(stream);
  }

  /** Repeats the stream's last notice for a request that has joined a pending stream. */
  join(stream: Stream, { peer }: StreamMember, request: number): void {
    const last = peer.isDownstream ? stream.state.lastRelayNotice : stream.state.lastNotice;
    if (last === '') {
      if (peer.isDownstream && missingForRelays(stream, last) !== '') this.relays.add(stream);
    } else if (takesNotices(peer.session))
      send(peer.session, stream.code, last, [request, request], this.obstacle() ?? rejectionOf(stream, last));
  }

  close(): void {
    this.clients.close();
    this.relays.close();
  }
}

/** Batches notices per session and service code, so 100,000 pending requests need only a few messages and one timer. */
class NoticeQueue implements TimerOwner {
  private readonly waiting = new Fifo<Stream>();
  /** Number of streams in `waiting` that have waited for a full notice interval and are due to be checked. */
  private due = 0;
  /** The rejection that a stream's subscribers were last told of. */
  private readonly rejections = new WeakMap<Stream, string>();
  private readonly timer = new Timer(this);

  constructor(
    private readonly core: Core,
    private readonly audience: Audience,
    private readonly obstacle: () => string | undefined,
  ) {}

  add(stream: Stream): void {
    this.waiting.push(stream);
    if (!this.timer.active) this.core.context.timers.start(this.timer, this.audience.period);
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
    if (this.due > 0) timers.start(this.timer, this.audience.period);
  }

  private check(count: number): void {
    const { last, missingOf, isDownstream } = this.audience;
    const found = new Map<ErrorCode, Map<Session, WaitingRequests>>();
    for (let index = 0; index < count; index++) {
      const stream = this.waiting.shift()!;
      const missing = missingOf(stream, stream.state[last]);
      const rejection = rejectionOf(stream, missing);
      const isKnown = rejection === undefined || rejection === this.rejections.get(stream);
      if ((missing === stream.state[last] && isKnown) || missing === '') continue;
      stream.ensureState()[last] = missing;
      if (rejection !== undefined) {
        this.rejections.set(stream, rejection);
        const sessions = new Map<Session, WaitingRequests>();
        collect(stream, isDownstream, sessions);
        sendAll(sessions, missing, rejection);
        continue;
      }
      if (!found.has(missing)) found.set(missing, new Map());
      collect(stream, isDownstream, found.get(missing)!);
    }
    for (const [reason, sessions] of found)
      sendAll(sessions, reason, reason === 'NOT_PROVIDED' ? this.obstacle() : undefined);
  }

  close(): void {
    this.core.context.timers.stop(this.timer);
    this.waiting.take();
  }
}

/** Says why a provider that may exist does not serve the request, such as a standby's error. */
function rejectionOf(stream: Stream, missing: Missing): string | undefined {
  if (missing === 'TIMEOUT') return overdueOf(stream);
  if (missing !== 'NOT_PROVIDED') return undefined;
  if (stream.command !== undefined) return stream.service.owner.placement && NOT_FORWARDED;
  if (stream.failover?.rejection !== undefined) return STANDBY + stream.failover.rejection;
  if (!stream.served && stream.service.hasOutdatedRelay) return 'the upstream dispatcher has an older major version';
  const [upstream] = stream.upstreams;
  const relayed = upstream?.provider.relay?.noticeTextOf(upstream) ?? '';
  return relayed.includes(STANDBY) ? relayed.slice(relayed.indexOf(STANDBY)) : undefined;
}

/** Says what the handler of a value or table has not done, as found here or by an upstream dispatcher. */
export function overdueOf({ completeness, firstUpstream: upstream }: Stream): string | undefined {
  const text = completeness?.obstacle || (upstream?.provider.relay?.noticeTextOf(upstream) ?? '');
  return text.includes(OVERDUE) ? text.slice(text.indexOf(OVERDUE)) : undefined;
}

const hasRelay = ({ lanes }: Stream): boolean =>
  lanes.some(({ members }) => members.some(({ peer }) => peer.isDownstream));

/**
 * Returns the reason to report to subscribers whose requests are still pending. NOT_PROVIDED means that there is no
 * provider. TIMEOUT means that a provider has connected since then but has not answered.
 * @param last The code of the notice that these subscribers were last sent.
 */
export function missingOf(stream: Stream, last: Missing): Missing {
  if (stream.status !== 'pending' || stream.members === 0) return '';
  if (lacksProviders(stream, last)) return 'NOT_PROVIDED';
  return last === '' && overdueOf(stream) === undefined ? '' : 'TIMEOUT';
}

/** Like `missingOf`. DISCONNECTED means that no handler has the request, because a provider is unresponsive. */
function missingForRelays(stream: Stream, last: Missing): Missing {
  const missing = missingOf(stream, last);
  if (missing === 'NOT_PROVIDED' || stream.status !== 'pending') return missing;
  if (stream.run?.isWaiting) return isUnreachable(stream) ? 'DISCONNECTED' : missing;
  const isHeld = ({ isUnserved, state, provider }: Upstream) => isUnserved || (state === 'queued' && provider.busy);
  return stream.upstreams.every(isHeld) ? 'DISCONNECTED' : missing;
}

/** Whether a run that waits would only be queued at an unresponsive provider. */
function isUnreachable({ service, code }: Stream): boolean {
  const providers = service.candidates(code);
  return providers.length > 0 && providers.every(({ busy }) => busy);
}

/** Whether the request is pending because no provider is available. Must agree with the notices sent to relays. */
export function isUnhandled(stream: Stream): boolean {
  const missing = missingForRelays(stream, stream.state.lastRelayNotice);
  return missing === 'NOT_PROVIDED' || missing === 'DISCONNECTED';
}

/** Like a `missing` of NOT_PROVIDED, but also for a stream that has lost its provider or its last subscriber. */
export const hasNoProvider = (stream: Stream): boolean =>
  stream.status !== 'live' && lacksProviders(stream, stream.state.lastNotice);

function lacksProviders(stream: Stream, last: Missing): boolean {
  const { run, service, upstreams } = stream;
  if (run?.isWaiting !== true) return upstreams.every((upstream) => lacksProvider(stream, upstream, last));
  // A run that waits has asked no provider, so it reports what the earlier runs have found.
  const earlier = service.owner.nextRuns.before(stream);
  return (
    earlier.length > 0 && earlier.every((each) => (each.served ? hasNoProvider(each) : service.unserved.has(each)))
  );
}

function lacksProvider({ service: { placement }, code }: Stream, upstream: Upstream, last: Missing): boolean {
  const notice = upstream.provider.relay?.noticeOf(upstream) ?? '';
  if (notice !== '') return notice === 'NOT_PROVIDED';
  if (upstream.state === 'waiting') return true;
  // A new owner node has yet to send its own notice.
  return last !== '' && placement?.isRemote(upstream.provider) === true && !placement.hasProvider(code);
}

function takesNotices(session: Session): boolean {
  return session.peerHas('notice');
}

/** Adds the pending request IDs of the stream's dispatchers or clients to `sessions`. */
function collect(stream: Stream, isDownstream: boolean, sessions: Map<Session, WaitingRequests>): void {
  for (const lane of stream.allLanes()) {
    for (const member of lane.members) {
      const { session } = member.peer;
      if (member.peer.isDownstream !== isDownstream || !takesNotices(session)) continue;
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

function sendAll(sessions: Map<Session, WaitingRequests>, reason: ErrorCode, cause: string | undefined): void {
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
