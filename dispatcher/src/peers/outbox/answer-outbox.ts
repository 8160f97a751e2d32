import { OverloadQueue } from '../../core/overload-queue.js';
import { Outbox } from './outbox.js';
import type { OutboxEntry } from './outbox-entry.js';
import type { Recipient } from './recipient.js';
import { SnapshotEntry } from './snapshot-queue.js';

/** Number of sent answers whose timeouts are still recognized. */
const MAX_SENT = 1024;

interface Call {
  readonly request: number;
  readonly since: number;
  /** The call's oldest buffered entry. */
  next: OutboxEntry | undefined;
  isQueued: boolean;
}

/** The outbox for the calls of a session whose answers have been late. Under overload, it sends the newest first. */
export class AnswerOutbox extends Outbox {
  private readonly calls = new WeakMap<Recipient, Call>();
  private readonly order = new OverloadQueue<Call>({
    isCall: () => true,
    since: ({ since }) => since,
    isWaiting: ({ next }) => next !== undefined,
  });
  /** The call whose entries are being sent. */
  private current: Call | undefined = undefined;
  /** By request ID, oldest first. */
  private readonly sent = new Map<number, Call>();

  get isOverloaded(): boolean {
    return this.order.isOverloaded;
  }

  add(member: Recipient, request: number): void {
    this.calls.set(member, { request, since: this.core.roughNow(), next: undefined, isQueued: false });
  }

  has(member: Recipient): boolean {
    return this.calls.has(member);
  }

  /** Records that a caller has left before its answer arrived. Returns whether that answer had waited here. */
  missed(request: number): boolean {
    const call = this.sent.get(request);
    if (call !== undefined) this.order.timedOut(call, this.core.roughNow());
    return this.sent.delete(request);
  }

  /** A cached answer is sent as a snapshot. */
  protected override get queuesSnapshots(): boolean {
    return this.congested || this.session.credit <= 0;
  }

  protected override append(entry: OutboxEntry, isServed: boolean): void {
    super.append(entry, isServed);
    const call = this.calls.get(entry.member)!;
    call.next ??= entry;
    if (call.isQueued) return;
    // Cancelled calls would pile up while the link is stalled.
    if (this.order.size > 2 * this.length) this.order.retain((each) => this.staysQueued(each));
    call.isQueued = true;
    this.order.push(call);
  }

  private staysQueued(call: Call): boolean {
    call.isQueued = call.next !== undefined;
    return call.isQueued;
  }

  override discard(entry: OutboxEntry): void {
    const call = this.calls.get(entry.member)!;
    // A gap may have been put in front of the entry.
    if (call.next === entry) call.next = entry.older ?? entry.newer;
    super.discard(entry);
  }

  override moveTo(member: Recipient, other: Outbox): void {
    super.moveTo(member, other);
    // The subscriber's list has continued with the moved entries, which belong to the other outbox.
    this.calls.get(member)!.next = undefined;
  }

  protected override sendWaiting(minCredit: number): void {
    const { session, snapshots } = this;
    while (session.state === 'open') {
      const entry = this.current?.next;
      if (entry?.count !== 0 && session.credit <= minCredit) break;
      if (entry === undefined || snapshots.has(entry.member)) {
        this.current = this.takeNext();
        if (this.current === undefined) break;
      } else if (entry instanceof SnapshotEntry) {
        snapshots.begin(entry);
        snapshots.start(entry);
      } else this.sendEntry(entry);
    }
    if (this.order.size === 0) super.sendWaiting(minCredit);
  }

  private takeNext(): Call | undefined {
    const { order, sent } = this;
    const call = order.peek(this.core.roughNow());
    if (call === undefined) return undefined;
    order.take(call, this.core.roughNow());
    call.isQueued = false;
    if (call.next === undefined) return call;
    order.answered(call);
    sent.set(call.request, call);
    for (const [request, oldest] of sent) {
      if (sent.size <= MAX_SENT) break;
      sent.delete(request);
      order.forget(oldest);
    }
    return call;
  }
}
