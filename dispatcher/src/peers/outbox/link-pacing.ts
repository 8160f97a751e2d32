import type { Session } from '@trunkline/proto/internal';
import type { Core } from '../../core/core.js';
import type { CreditHold } from './credit-hold.js';
import { DELAY_MARK, LinkDelay } from './link-delay.js';
import type { Outbox } from './outbox.js';
import { type PacedPeer, PacedPort } from './paced-port.js';
import type { Subscriber } from './recipient.js';
import { StateOutbox } from './state-outbox.js';

/** The `sequence` of the MARK that measures the delay, and the lowest one of those that pace the link. */
const WATCH_MARK = DELAY_MARK - 1;
const FIRST_MARK = 2 ** 52;
/** Time without a backlog after which the link is no longer paced, in ms. */
const CALM = 10_000;

interface WatchedPeer extends PacedPeer {
  readonly session: Session;
  readonly core: Core;
  readonly paced: PacedPort | undefined;
  outboxOf(subscriber: Subscriber): Outbox;
}

/**
 * Paces the subscribers that may skip, and all streams of another node, once their link is a second late (PROTOCOL.md §49).
 * Their backlog then forms in an outbox, and not in the buffers of the network, where nothing can be skipped or overtaken.
 * A fast link is never paced.
 */
export class LinkPacing {
  /** Created when the link is first late. */
  outbox: StateOutbox | undefined = undefined;
  private port: PacedPort | undefined = undefined;
  /** The subscribers that use `outbox`. Undefined while the link is not paced. */
  private members: WeakSet<Subscriber> | undefined = undefined;
  private backlogAt = 0;
  private readonly delay: LinkDelay;

  constructor(
    private readonly peer: WatchedPeer,
    private readonly currentHold: () => CreditHold | undefined,
  ) {
    const { session, core } = peer;
    this.delay = new LinkDelay(session, core, WATCH_MARK);
    // Measuring an event stream reads the system's table of sockets, so that waits until it has carried some data.
    if (session.link.http !== undefined) this.delay.postpone();
    else this.delay.check();
  }

  outboxOf(member: Subscriber): Outbox | undefined {
    return this.members?.has(member) ? this.outbox : undefined;
  }

  /** Measures the link, and returns whether it is paced. */
  check(): boolean {
    if (this.members === undefined && this.delay.check()) this.start();
    return this.members !== undefined;
  }

  /** Called before responses are passed to the outbox of a subscriber that may be paced. */
  review(member: Subscriber): void {
    if (!this.check()) return;
    const members = this.members!;
    const now = this.peer.core.roughNow();
    if (this.outbox!.waiting) this.backlogAt = now;
    if (now - this.backlogAt > CALM) this.members = undefined;
    else if (!members.has(member)) this.move(member, () => members.add(member));
  }

  /** Stops pacing a subscriber that needs every response. */
  release(member: Subscriber): void {
    const { members } = this;
    if (members?.has(member)) this.move(member, () => members.delete(member));
  }

  private start(): void {
    const { peer } = this;
    const { session, core } = peer;
    if (peer.paced === undefined) this.port ??= new PacedPort(session, core, peer, FIRST_MARK);
    this.outbox ??= new StateOutbox(peer.paced ?? this.port!, core, this.currentHold);
    this.members = new WeakSet();
    this.backlogAt = core.roughNow();
  }

  private move(member: Subscriber, assign: () => void): void {
    const from = this.peer.outboxOf(member);
    if (from.ending) return;
    assign();
    const to = this.peer.outboxOf(member);
    if (to === from) return;
    from.moveTo(member, to);
    to.drain();
  }

  /** Handles MARKED. Returns false if it answers another kind of MARK. */
  confirm(sequence: number): boolean {
    if (sequence < FIRST_MARK || sequence > WATCH_MARK) return false;
    if (sequence === WATCH_MARK) this.delay.answered();
    else {
      this.port?.confirm(sequence - FIRST_MARK);
      this.outbox?.drain();
    }
    return true;
  }

  close(): void {
    this.outbox?.close();
    this.port?.stop();
  }
}
