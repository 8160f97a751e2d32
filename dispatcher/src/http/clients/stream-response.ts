import type { ServerResponse } from 'node:http';
import {
  BEHIND_LATE,
  BEHIND_ROUND,
  Flag,
  incompleteAnswer,
  LoadPhase,
  OFFSET,
  payload,
  readU32,
  readU53,
  SKIPPED,
  TrunklineError,
  Type,
} from '@trunkline/proto/internal';
import { isSuccess } from '../../providers/upstream.js';
import { ResumePosition } from '../../streams/delivery/resume-position.js';
import { LOADING_REASON } from '../../streams/retained/load.js';
import type { HttpResponder } from '../responses.js';
import { type Ending, endingOf, errorFields, pauseOf, refusalOf } from './errors.js';
import { type EventCache, type EventFormat, NDJSON } from './event-formats.js';
import { EMPTY_SUFFIX, END_ID, type EventId, toBase64 } from './event-id.js';
import { EventSocket, type SocketServices } from './event-socket.js';
import type { LocalSession, SessionListener } from './local-session.js';

/** Time for which the status line is held back, so that a refusal can still be an error status, in ms. */
const ANSWER_MS = 1000;
const BEHIND: Status = { state: 'stale', reason: 'the client is more than 5 seconds behind the stream' };
const MID_ROUND: Status = { state: 'stale', reason: 'the client is behind the stream, and some rows are missing' };
const SNAPSHOT_FLAGS = Flag.SNAPSHOT | Flag.SNAPSHOT_END;

/** The objects that all streams of a listener share. */
export interface StreamServices extends SocketServices {
  readonly responder: HttpResponder;
  readonly cache: EventCache;
  /** Answers a request that failed before its first byte. */
  refuse(response: ServerResponse, error: TrunklineError, format: EventFormat): void;
}

export interface StreamRequest {
  readonly code: number;
  /** Identifies the service code and params. */
  readonly key: string;
  readonly format: EventFormat;
  readonly after: EventId | undefined;
  /** Whether the client wants every response: it does not resume, start with live responses or join a group. */
  readonly isFromStart: boolean;
  /** Whether the service keeps a last value, and the client has had none. */
  readonly awaitsFirstValue: boolean;
  /** Interval of the heartbeat events that replace the keep-alive bytes, in ms. */
  readonly heartbeat: number | undefined;
  /** The user that the first heartbeat reports, or an empty string. */
  readonly user: string;
}

interface Status {
  readonly state: string;
  readonly reason: string;
}

/** Turns the messages of one subscription into the events of an HTTP response, and tracks where the client resumes. */
export class StreamResponse implements SessionListener {
  private socket: EventSocket | undefined = undefined;
  /** Runs first until the status line is due, and then for the keep-alive bytes. */
  private timer: NodeJS.Timeout;
  private isOver = false;
  private waitingFor: string;
  private cacheKey = '';
  private readonly resume: ResumePosition;
  private readonly nonce: string;
  /** The stream's sequence number when the request was accepted. */
  private joined = 0;
  /** Live responses up to this sequence number were delivered by another cluster node, and are dropped. */
  private floor = 0;
  /** Whether responses can arrive out of order, so that only POSITION advances the position (PROTOCOL.md M-115). */
  private late = false;
  /** How far the snapshot may advance the position. Delayed responses from before a reconnect may follow it. */
  private snapshotLimit = 0;
  /** Whether the responses form an answer, which must end with an error if any is missing (PROTOCOL.md §28.1). */
  private isAnswer = false;
  /** Whether the stream had responses that this request does not receive. */
  private isPartial = false;
  /** The reason of the first loss, if there was one. */
  private loss: string | undefined = undefined;
  /** Number of snapshot responses so far. Undefined outside the snapshot. */
  private snapshotCount: number | undefined = undefined;
  /** The status that the dispatcher has reported last. */
  private status: Status = { state: 'pending', reason: '' };
  private isTable = false;
  private isLoading = false;
  private loadingReason = LOADING_REASON;
  /** The status that replaces `live` while the dispatcher reports that the client is behind. */
  private behind: Status | undefined = undefined;
  /** Whether the rows of a table's snapshot are still to be written. */
  private awaitsRows = false;
  /** Whether the client has had a complete state, in this response or in the one that it resumes. */
  private hasLoaded: boolean;
  /** Whether the client has asked for a stream from its start, and joined midway one that retains nothing. */
  private hasMissedStart = false;
  private awaitsFirstValue: boolean;

  constructor(
    private readonly services: StreamServices,
    private readonly session: LocalSession,
    private readonly response: ServerResponse,
    private readonly request: StreamRequest,
  ) {
    this.resume = new ResumePosition(request.after);
    this.awaitsFirstValue = request.awaitsFirstValue;
    session.listen(this);
    this.hasLoaded = request.after !== undefined;
    this.nonce = toBase64(session.nonce);
    this.waitingFor = `the provider of service ${request.code} has not responded`;
    this.timer = setTimeout(() => this.reportWaiting(), ANSWER_MS).unref();
  }

  get unsent(): number {
    return this.socket?.unsent ?? 0;
  }

  whenReceived(done: () => void): void {
    if (!this.isGone) this.body.whenReceived(done);
  }

  private get id(): string {
    return this.idAt(this.resume.sequence, this.resume.count) + (this.awaitsFirstValue ? EMPTY_SUFFIX : '');
  }

  private idAt(position: number, count: number): string {
    return count === 0 ? `${this.resume.epoch}.${position}` : `${this.resume.epoch}.${position}.${count}.${this.nonce}`;
  }

  /** Returns the body of the response, and sends the headers first if necessary. */
  private get body(): EventSocket {
    if (this.socket !== undefined) return this.socket;
    const { response, services } = this;
    const { format, heartbeat, user } = this.request;
    // The headers share one system call with the first events.
    response.socket!.cork();
    beginStream(services.responder, response, format);
    const socket = new EventSocket(response, services, this.session);
    this.socket = socket;
    socket.write(format.opening);
    clearTimeout(this.timer);
    if (heartbeat === undefined) {
      this.timer = setInterval(() => socket.write(format.keepAlive), services.limits.keepAliveMs).unref();
    } else {
      const beat = () => this.event('heartbeat', { time: Date.now() });
      this.timer = setInterval(beat, heartbeat).unref();
      // The first heartbeat precedes any backlog, so that the client can measure the later ones against it.
      this.event('heartbeat', { time: Date.now(), ...(user !== '' && { user }) });
    }
    return socket;
  }

  private event(name: string, fields: object, id = '', credit = 0): void {
    const { format } = this.request;
    this.body.write(format.head(id) + format.event(name, fields), credit);
  }

  private reportWaiting(): void {
    if (!this.isGone) this.event('status', { state: 'pending', reason: this.waitingFor });
  }

  private get isGone(): boolean {
    return this.isOver || this.response.destroyed;
  }

  control(type: number, batch: Uint8Array, at: number): void {
    if (this.isGone) return;
    if (type === Type.ACCEPTED) this.accepted(batch, at);
    else if (type === Type.REFUSED) this.closed(refusalOf(batch, at));
    else if (type === Type.PAUSE) this.closed(pauseOf(batch, at));
    else if (type === Type.END) this.finish(endingOf(batch, at));
    else if (type === Type.GAP) this.gap(payload.readPayload(payload.gap, batch, at));
    else if (type === Type.POSITION) this.moved(readU53(batch, at + OFFSET.sequence));
    else if (type === Type.STATUS) {
      const { state, reason } = payload.readPayload(payload.status, batch, at);
      this.reportStatus({ state, reason });
    } else if (type === Type.LOAD) this.load(batch, at);
    else if (type === Type.BEHIND) this.fallBehind(readU53(batch, at + OFFSET.sequence));
    else if (type === Type.NOTICE) {
      this.waitingFor = payload.readPayload(payload.notice, batch, at).message;
      if (this.socket !== undefined) this.reportWaiting();
    }
  }

  private accepted(batch: Uint8Array, at: number): void {
    const accepted = payload.readPayload(payload.keyedAccepted, batch, at);
    const { epoch, snapshot, status, reason = '', late, count } = accepted;
    this.isAnswer = accepted.answer === true;
    this.isPartial = accepted.partial === true;
    const { key, format } = this.request;
    this.joined = readU53(batch, at + OFFSET.sequence);
    this.late = late;
    const how = this.resume.accept(Buffer.from(epoch, 'latin1').toString('base64url'), this.joined, count);
    this.cacheKey = [format.name, readU32(batch, at + OFFSET.line), this.resume.epoch, key].join(' ');
    this.snapshotLimit = late && how === 'continued' ? (accepted.position ?? 0) : Number.POSITIVE_INFINITY;
    if (this.resume.sequence > this.joined) this.floor = this.resume.sequence;
    this.isTable = accepted.table === true;
    this.isLoading = this.isTable && accepted.loading === true;
    this.awaitsRows = this.isTable && snapshot;
    this.hasMissedStart = this.isPartial && !snapshot && this.request.isFromStart;
    this.reportStatus({ state: status, reason });
    if (how === 'lost') this.unknownGap();
    this.snapshotCount = 0;
    if (snapshot) return;
    this.resume.advance(this.joined);
    this.endSnapshot(0);
  }

  /** A table is not `live` while its state is incomplete, at the dispatcher or at the client. */
  private reportStatus(status: Status): void {
    this.status = status;
    const isComplete = !this.isLoading && !this.awaitsRows;
    if (isComplete) this.hasLoaded = true;
    if (status.state !== 'live') this.event('status', status);
    else if (!isComplete)
      this.event('status', { state: this.hasLoaded ? 'stale' : 'pending', reason: this.loadingReason });
    else this.event('status', this.behind ?? status);
  }

  private fallBehind(flags: number): void {
    const lacksRows = this.isTable && (flags & BEHIND_ROUND) !== 0;
    const behind = (flags & BEHIND_LATE) !== 0 ? BEHIND : lacksRows ? MID_ROUND : undefined;
    if (behind === this.behind) return;
    this.behind = behind;
    if (this.status.state === 'live') this.reportStatus({ state: 'live', reason: '' });
  }

  private load(batch: Uint8Array, at: number): void {
    const isLoading = readU53(batch, at + OFFSET.sequence) === LoadPhase.LOADING;
    const reason = payload.readPayload(payload.status, batch, at).reason || LOADING_REASON;
    if (!this.isTable || (isLoading === this.isLoading && reason === this.loadingReason)) return;
    this.loadingReason = reason;
    this.isLoading = isLoading;
    if (this.status.state === 'live') this.reportStatus({ state: 'live', reason: '' });
  }

  private unknownGap(): void {
    this.loss = 'history';
    this.event('gap', { count: 0, first: 0, last: 0, reason: 'history' });
  }

  private endSnapshot(credit: number): void {
    if (this.awaitsRows) {
      this.awaitsRows = false;
      this.hasLoaded ||= !this.isLoading;
      if (!this.isLoading && this.status.state === 'live') this.reportStatus(this.status);
    }
    this.event('snapshot', { count: this.snapshotCount, sequence: this.joined }, this.id, credit);
    this.snapshotCount = undefined;
  }

  private moved(sequence: number): void {
    if (this.snapshotCount !== undefined || sequence <= this.resume.sequence) return;
    this.resume.advance(sequence);
    this.body.write(this.request.format.position(this.id, sequence));
  }

  private gap(gap: payload.Gap): void {
    const { count, first, last, reason } = gap;
    const isLive = this.snapshotCount === undefined;
    if (reason !== SKIPPED) this.loss ??= reason;
    if (isLive && reason !== SKIPPED) this.resume.countMissed(gap);
    if (isLive && !this.late) this.resume.advance(last);
    this.event('gap', { count, first, last, reason }, isLive ? this.id : '');
  }

  data(batch: Uint8Array, start: number, end: number): void {
    for (let at = start; at < end && !this.isGone;) {
      const flags = batch[at + OFFSET.flags]! & SNAPSHOT_FLAGS;
      const sequence = readU53(batch, at + OFFSET.sequence);
      if (flags === Flag.SNAPSHOT || (flags === 0 && sequence > this.floor)) {
        this.awaitsFirstValue = false;
        at =
          flags === 0 && this.resume.count === 0 ? this.shared(batch, at, end) : this.individual(batch, at, end, flags);
        continue;
      }
      const length = readU32(batch, at);
      at += length;
      if (flags === 0) this.session.consume(length);
      else {
        this.resume.advance(Math.min(sequence, this.snapshotLimit));
        this.endSnapshot(length);
      }
    }
  }

  /** Writes consecutive live responses whose bytes are the same for all clients, and returns the offset after them. */
  private shared(batch: Uint8Array, start: number, end: number): number {
    let sequence = readU53(batch, start + OFFSET.sequence);
    let at = start + readU32(batch, start);
    for (; at < end && readU53(batch, at + OFFSET.sequence) === sequence + 1; at += readU32(batch, at)) sequence++;
    const events = this.services.cache.of(this.cacheKey, this.request.format);
    this.body.write(events.run(batch, start, at, this.resume.epoch), at - start);
    this.resume.advance(sequence);
    return at;
  }

  /**
   * Writes consecutive snapshot responses, or live responses whose IDs contain this client's count, and returns the
   * offset after them. The text is built only when it is written, so a burst is not held once per client.
   */
  private individual(batch: Uint8Array, start: number, limit: number, flags: number): number {
    const { format } = this.request;
    const isLive = flags === 0;
    const liveLimit = this.late ? 0 : Number.POSITIVE_INFINITY;
    const furthest = isLive ? liveLimit : this.snapshotLimit;
    let { sequence: position, count } = this.resume;
    let end = start;
    for (; end < limit && (batch[end + OFFSET.flags]! & SNAPSHOT_FLAGS) === flags; end += readU32(batch, end)) {
      const sequence = readU53(batch, end + OFFSET.sequence);
      if (isLive && sequence <= this.floor) break;
      if (isLive) this.resume.countLive(1);
      else this.snapshotCount = (this.snapshotCount ?? 0) + 1;
      this.resume.advance(Math.min(sequence, furthest));
    }
    const events = this.services.cache.of(this.cacheKey, format);
    const encode = () => {
      let text = '';
      for (let at = start; at < end; at += readU32(batch, at)) {
        const sequence = readU53(batch, at + OFFSET.sequence);
        if (isLive) count++;
        position = Math.max(position, Math.min(sequence, furthest));
        text += format.head(this.idAt(position, count)) + events.text(batch, at, sequence);
      }
      return text;
    };
    this.body.write(encode, end - start);
    return end;
  }

  /** Ends the response after the stream has ended. After a retryable end, an `EventSource` reconnects. */
  private finish(ending: Ending): void {
    const completesAnswer = this.isAnswer && isSuccess(ending);
    // A download that has joined an earlier one must not look whole.
    const lacksStart = completesAnswer ? this.isPartial : this.hasMissedStart && isSuccess(ending);
    if (lacksStart && this.loss === undefined) this.unknownGap();
    const loss = completesAnswer ? this.loss : undefined;
    const end = loss === undefined ? ending : incompleteAnswer(loss);
    // An `EventSource` delivers only the events that a page listens for, whereas a reader of NDJSON sees every line.
    if (this.request.format !== NDJSON)
      this.event('status', ending.retryable ? disconnection(end) : { state: 'ended', reason: end.message || end.code });
    // An answer cannot be completed by resuming it, so the client has to start a new request itself.
    this.event('end', errorFields(end), ending.retryable ? '' : END_ID);
    this.stop();
  }

  closed(reason: TrunklineError): void {
    if (this.isGone) this.stop();
    else if (this.socket === undefined) {
      this.services.refuse(this.response, reason, this.request.format);
      this.stop();
    } else if (reason.retryable) {
      this.event('status', disconnection(reason));
      this.stop();
    } else this.finish(reason);
  }

  private stop(): void {
    if (this.isOver) return;
    this.isOver = true;
    clearTimeout(this.timer);
    this.socket?.end();
    this.session.close(STREAM_OVER);
  }
}

/**
 * Sends the headers of a stream. They must not include `Connection: close`, with which the `fetch` of Node.js takes a cut
 * connection for the end of the response.
 */
export function beginStream(responder: HttpResponder, response: ServerResponse, format: EventFormat): void {
  responder.begin(response, format.contentType, 'no-store, no-transform');
}

const STREAM_OVER = new TrunklineError('CLOSED', 'the HTTP response has ended');

/** Returns the fields of the `status` event that precedes a temporary disconnection. */
export const disconnection = ({ code, message }: Ending): object => ({
  state: 'disconnected',
  reason: message,
  code,
});
