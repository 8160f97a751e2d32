import {
  type ErrorCode,
  type Flushable,
  OFFSET,
  payload,
  readU32,
  readU53,
  type Session,
  singleMessage,
  Timer,
  type TrunklineError,
  Type,
} from '@trunkline/proto/internal';
import type { Peer } from '../../peers/peer.js';
import { POST_RETURNED } from '../../protocol/queue-messages.js';
import type { Cargo, Turn } from '../rpc/link-sender.js';
import { NodeSession, type NodeSessionEvents } from '../rpc/node-session.js';
import type { QueuedRun } from '../rpc/send-queue.js';
import { type Proxying, proxyGreeting, type QueueProxy } from './proxy.js';
import { nameRun, RemotePublishers } from './remote-publishers.js';

/** Number of waiting posts that open their sessions in advance. The heartbeats of many more would fill a thin link. */
const EARLY_SESSIONS = 64;
/** A longer round trip, in ms, allows this many, because opening a session then takes long. */
const LONG_LINK = { roundTrip: 100, sessions: 256 };
/** Time for which a post without a sender awaits its answer, so that its session can be reused, in ms. */
const ANSWER_MS = 2000;
const LOST = 'posts whose senders have left were lost, because their home became unavailable while they waited';
const DROPPED = 'posts whose senders have left were dropped, because their link is full';

/**
 * Forwards one HTTP post to its home. The post waits for its turn on the link, and a MARK after its body reports the
 * arrival, so that the next post need not wait for the home's disk. A post has no deduplication, so it fails when it is
 * told that the home is unavailable, instead of resending.
 */
export class PostProxy implements QueueProxy, NodeSessionEvents, Flushable {
  readonly publishers: RemotePublishers;
  readonly inFlightCount = 0;
  home: NodeSession | undefined = undefined;
  /** The messages that have not been passed to the session. A long post sends more once these have been. */
  private runs: QueuedRun[] = [];
  /** The messages that have been passed to the session, until the first one is answered. */
  private sent: QueuedRun[] = [];
  /** Names the queue. It precedes the messages of every turn, because they may reach another session. */
  private name: QueuedRun | undefined = undefined;
  private heldSince: number | undefined = undefined;
  private turn: Turn | undefined = undefined;
  /** The `sequence` of the unanswered MARK, or 0. A reused session may still answer that of an earlier post. */
  private mark = 0;
  /** Number of messages that have been stored or refused. */
  private answered = 0;
  /** `open` once a session with the home is. A `refused` post has sent nothing. */
  private progress: 'new' | 'refused' | 'admitted' | 'open' = 'new';
  private answerTimer: Timer | undefined = undefined;
  private refusal: TrunklineError | undefined = undefined;

  constructor(
    private readonly peer: Peer,
    readonly node: string,
    private readonly proxying: Proxying,
  ) {
    const onName = (code: number, name: string) => {
      this.name ??= nameRun(code, name);
    };
    this.publishers = new RemotePublishers(peer, this, onName, proxying.nameOf);
  }

  get isUnavailable(): boolean {
    return this.home?.isUnavailable === true;
  }

  get hasUnansweredPost(): boolean {
    return this.answered < this.publishers.published;
  }

  private get hasSenderLeft(): boolean {
    return this.proxying.abandoned.has(this);
  }

  consume(): void {}

  wake(): void {}

  // ---- Taking turns ----

  /** Gathers the messages of the current step, so that they take one turn. */
  send(run: QueuedRun): void {
    if (this.runs.push(run) === 1) this.peer.core.context.flusher.add(this);
  }

  flush(): void {
    const { runs, node, turn } = this;
    if (runs.length === 0 || (turn !== undefined && turn.state !== 'ended')) return;
    const { senders } = this.proxying;
    const cargo = this.cargo();
    if (this.progress === 'new') {
      this.refusal = senders.refusal(node, cargo, 1);
      this.progress = this.refusal === undefined ? 'admitted' : 'refused';
    }
    if (this.progress === 'refused') {
      this.refuse(cargo.code, this.refusal!);
      return;
    }
    turn?.fail();
    const sender = senders.of(node);
    this.turn = sender.submit(cargo);
    const isLong = sender.latestRoundTrip > LONG_LINK.roundTrip;
    if (sender.backlog.count <= (isLong ? LONG_LINK.sessions : EARLY_SESSIONS)) this.connect();
  }

  private cargo(): Cargo {
    const code = readU32(this.runs[0]!.bytes, OFFSET.code);
    const bytes = this.runs.reduce((sum, run) => sum + run.bytes.length, 0);
    return { code, bytes, isOrdered: false, start: (started) => this.start(started) };
  }

  private refuse(code: number, { code: why, message }: TrunklineError): void {
    for (const { bytes, count, done } of this.runs.splice(0)) {
      const refused = [{ first: readU53(bytes, OFFSET.sequence), count, code: why, message, retryable: true }];
      const header = { type: Type.PUBLISHED, code, line: readU32(bytes, OFFSET.line) };
      this.peer.session.send(header, payload.published.encode({ stored: [], refused }));
      this.answered += count;
      done?.();
    }
  }

  private connect(): NodeSession {
    const { peer, node } = this;
    const { network, posts } = this.proxying;
    this.home ??=
      posts.take(node, this) ??
      new NodeSession(network, node, this, { ...proxyGreeting(peer, network), forwardsPost: true });
    if (this.home.session !== undefined) this.progress = 'open';
    return this.home;
  }

  private start(turn: Turn): void {
    this.turn = turn;
    // The home may have moved since the post was admitted, and a reused session is not opened again.
    if (this.failIfMoved()) return;
    const home = this.connect();
    const runs = this.runs.splice(0);
    if (this.answered === 0) this.sent = this.sent.concat(runs);
    for (const run of [this.name!, ...runs]) home.send(run);
    if (!turn.needsMeasurement) return;
    this.mark = this.proxying.posts.nextMark();
    if (home.session !== undefined) this.sendMark(home.session);
  }

  /** The MARK does not wait for credit, which a blocked queue could withhold for long. */
  private sendMark(session: Session): void {
    session.sendEncoded(singleMessage({ type: Type.MARK, sequence: this.mark }));
  }

  /** Lets the next post start, and passes on what this one has sent in the meantime. */
  private leaveLink(): void {
    this.mark = 0;
    this.turn?.end();
    if (!this.hasSenderLeft) this.flush();
    else if (!this.hasUnansweredPost) this.finish('CLOSED');
    else {
      this.answerTimer ??= new Timer({ onTimer: () => this.finish('CLOSED') });
      this.peer.core.context.timers.start(this.answerTimer, ANSWER_MS);
    }
  }

  /** Drops what has not been transmitted. */
  private withdraw(): void {
    this.mark = 0;
    this.sent = [];
    for (const { done } of this.runs.splice(0)) done?.();
    this.turn?.fail();
  }

  private failIfMoved(): boolean {
    if (!this.proxying.pinned.failIfMoved(this.peer)) return false;
    this.finish('CLOSED');
    return true;
  }

  // ---- Ending ----

  /** A client need not await its answer, so a post that is still on its way outlives its sender. */
  close(lost: boolean): void {
    const { peer, proxying } = this;
    this.flush();
    const { turn } = this;
    if (peer.isInterrupted || lost || turn === undefined || !this.hasUnansweredPost) {
      this.finish(peer.isInterrupted ? 'SHUTTING_DOWN' : lost ? 'SESSION_LOST' : 'CLOSED');
      return;
    }
    proxying.abandoned.add(this);
    if (turn.state === 'waiting') {
      if (this.publishers.published === this.runs.reduce((sum, { count }) => sum + count, 0)) this.releaseSession();
      if (!proxying.senders.keepsAbandoned) {
        peer.core.failures.note('limit', DROPPED, turn.code);
        this.finish('CLOSED');
        return;
      }
    }
    const isOnItsWay = turn.state === 'waiting' || this.mark !== 0;
    turn.abandon();
    if (!isOnItsWay) this.finish('CLOSED');
  }

  private releaseSession(): void {
    if (this.home !== undefined) this.proxying.posts.release(this.home);
    this.home = undefined;
  }

  /** Keeps a post without a sender until its home is back. Call it only if the unanswered messages were not stored. */
  private hold(): boolean {
    const { peer, node, proxying } = this;
    const runs = [...this.sent, ...this.runs].map(({ bytes, count }) => ({ bytes, count }));
    if (this.answered > 0 || proxying.pinned.has(peer) || !proxying.senders.keepsAbandoned) return false;
    const { code } = this.turn!;
    this.disconnect('CLOSED');
    this.heldSince ??= peer.core.now();
    const resume = () => {
      this.runs = runs;
      this.turn = proxying.senders.of(node).resubmit(this.cargo());
    };
    const end = (isLost: boolean) => (isLost ? this.lose() : this.finish('CLOSED'));
    proxying.held.add({ node, code, runs, since: this.heldSince, resume, end });
    return true;
  }

  private lose(): void {
    this.peer.core.failures.note('publish', LOST, this.turn!.code);
    this.finish('CLOSED');
  }

  finish(code: ErrorCode): void {
    this.proxying.abandoned.delete(this);
    this.disconnect(code);
  }

  private disconnect(code: ErrorCode): void {
    if (this.answerTimer !== undefined) this.peer.core.context.timers.stop(this.answerTimer);
    this.answerTimer = undefined;
    if (this.hasUnansweredPost) this.home?.close(code);
    else this.releaseSession();
    this.home = undefined;
    this.withdraw();
  }

  dissolve(): void {
    // The previous home has not returned the post, and may have stored it.
    if (this.home?.session !== undefined && this.turn?.state !== 'waiting') this.publishers.onHomeUnavailable();
    this.home?.close('SESSION_LOST');
    this.home = undefined;
    this.withdraw();
    this.publishers.askAll();
  }

  // ---- Events from the home node ----

  onOpen(session: Session): void {
    if (this.failIfMoved()) return;
    this.progress = 'open';
    this.turn?.connected();
    this.publishers.onHomeAvailable();
    // The session sends the waiting messages after this call, and the MARK must follow them.
    if (this.mark !== 0) this.peer.core.context.flusher.add({ flush: () => this.mark !== 0 && this.sendMark(session) });
  }

  get onRoundTrip(): (ms: number) => void {
    const sender = this.proxying.senders.of(this.node);
    return (ms) => sender.noteRoundTrip(ms);
  }

  keepsWaiting(): boolean {
    const { peer, node, turn } = this;
    if (this.hasSenderLeft) return this.proxying.held.awaits(node, turn!.code) && this.hold();
    if (peer.core.isDraining || !this.proxying.handovers.isPlanned(node)) return false;
    this.publishers.onHomeAwaited();
    if (turn?.state === 'transit') this.leaveLink();
    return true;
  }

  startsOver({ code }: TrunklineError): boolean {
    if (code !== POST_RETURNED || this.proxying.pinned.has(this.peer)) return false;
    if (this.hasSenderLeft) return this.hold();
    this.withdraw();
    this.publishers.askAll();
    return true;
  }

  onUnavailable({ code, message }: TrunklineError): void {
    const isRefused = code === 'LIMIT_EXCEEDED' && this.progress === 'open';
    if (this.hasSenderLeft) {
      if (this.answerTimer === undefined || code === POST_RETURNED) this.lose();
      else this.finish('CLOSED');
      return;
    }
    this.withdraw();
    if (code === 'KICKED' || isRefused) this.peer.session.close(code, message, isRefused);
    else this.publishers.onHomeUnavailable();
  }

  onData(): void {}

  onControl(home: Session, type: number, batch: Uint8Array, at: number): void {
    if (type === Type.PUBLISHED) this.confirmed(home, batch.subarray(at, at + readU32(batch, at)));
    else if (type === Type.MARKED && readU53(batch, at + OFFSET.sequence) === this.mark) {
      this.turn!.arrived();
      this.leaveLink();
    }
  }

  private confirmed(home: Session, message: Uint8Array): void {
    this.peer.session.sendEncoded(message);
    const answer = home.decode(payload.published, message, 0);
    if (answer === undefined) return;
    this.sent = [];
    for (let at = 1; at < answer.stored.length; at += 3) this.answered += answer.stored[at]!;
    for (const { count } of answer.refused) this.answered += count;
    if (this.turn?.state === 'transit' && this.mark === 0) this.leaveLink();
    if (this.hasUnansweredPost) return;
    this.turn?.answered();
    this.leaveLink();
  }
}
