import { type ErrorCode, Fifo, payload, type Session, Timer, type TimerOwner, Type } from '@trunkline/proto';
import type { Core } from '../core/core.js';
import type { StreamMember } from './member.js';
import type { Stream } from './stream.js';

/**
 * Between two looks at what waits, ms. A stream is looked at from the second one on, so that a provider which comes a
 * moment after its subscribers causes no word.
 */
const PERIOD = 400;
/** Streams that are looked at in one turn. */
const STREAMS_A_TURN = 5000;
/** Numbers of one NOTICE, two for each range of request ids. */
const MAX_NUMBERS = 2048;

/** Request ids of one session, by service code: pairs of a first and a last one. */
type WaitingRequests = Map<number, number[]>;

/**
 * Notifies subscribers of requests that wait because nobody provides their code, and of a provider that came then and
 * does not answer (PROTOCOL.md §18.1). Requests of one session and code share a message, and a stream is looked at once
 * for each change: 100,000 that wait cost a few messages and no timer of their own.
 */
export class Notices implements TimerOwner {
  private readonly waiting = new Fifo<Stream>();
  /** Of the streams that wait, those that were there at the last look. */
  private due = 0;
  private readonly timer = new Timer(this);

  constructor(private readonly core: Core) {}

  /** The stream has no answer yet, and just got a provider or lost it. */
  add(stream: Stream): void {
    this.waiting.push(stream);
    if (!this.timer.active) this.core.context.timers.start(this.timer, PERIOD);
  }

  /** A request joined a stream whose other subscribers were notified already. */
  join(stream: Stream, { peer }: StreamMember, request: number): void {
    if (stream.lastNotice === '' || !takesNotices(peer.session)) return;
    send(peer.session, stream.code, stream.lastNotice, [request, request]);
  }

  onTimer(): void {
    const count = Math.min(this.due, STREAMS_A_TURN);
    this.due -= count;
    if (count > 0) this.look(count);
    const { timers } = this.core.context;
    if (this.due > 0) {
      timers.start(this.timer, 0);
      return;
    }
    this.due = this.waiting.size;
    if (this.due > 0) timers.start(this.timer, PERIOD);
  }

  private look(count: number): void {
    const absent = new Map<Session, WaitingRequests>();
    const silent = new Map<Session, WaitingRequests>();
    for (let index = 0; index < count; index++) {
      const stream = this.waiting.shift()!;
      const missing = stream.missing;
      if (missing === stream.lastNotice || missing === '') continue;
      stream.lastNotice = missing;
      collect(stream, missing === 'NOT_PROVIDED' ? absent : silent);
    }
    sendAll(absent, 'NOT_PROVIDED');
    sendAll(silent, 'TIMEOUT');
  }

  close(): void {
    this.core.context.timers.stop(this.timer);
    this.waiting.take();
  }
}

function takesNotices(session: Session): boolean {
  return session.peerFeatures.includes('notice');
}

/** Adds the requests of the stream that have no answer. */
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

function sendAll(sessions: Map<Session, WaitingRequests>, reason: 'NOT_PROVIDED' | 'TIMEOUT'): void {
  for (const [session, codes] of sessions) {
    for (const [code, ranges] of codes) {
      for (let at = 0; at < ranges.length; at += MAX_NUMBERS) {
        send(session, code, reason, ranges.slice(at, at + MAX_NUMBERS));
      }
    }
  }
}

function send(session: Session, code: number, reason: ErrorCode, ranges: number[]): void {
  const message =
    reason === 'NOT_PROVIDED' ? `nobody provides ${code}` : `the provider of ${code} was asked and has not answered`;
  session.send({ type: Type.NOTICE, code }, payload.notice.encode({ ranges, code: reason, message }));
}
