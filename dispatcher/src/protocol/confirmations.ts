import { type Flushable, payload, Type } from '@trunkline/proto/internal';
import { hex } from '../core/hex.js';
import type { Peer } from '../peers/peer.js';
import type { Confirm, PublishRefusal } from '../queues/index.js';

/** Maximum length of the `stored` array in one PUBLISHED message. Each stored range takes three numbers. */
const MAX_STORED = 3 * 256;
/** Maximum number of rejections in one PUBLISHED message. */
const MAX_REFUSED = 64;

/** Batches the confirmations for one publisher and queue into one PUBLISHED message per event-loop iteration. */
export class Confirmations implements Flushable, Confirm {
  private stores: number[] = [];
  private duplicates: number[] | undefined = undefined;
  private refusals: (PublishRefusal & { first: number; count: number })[] = [];
  private dirty = false;
  private id: string | undefined = undefined;

  constructor(
    private readonly peer: Peer,
    private readonly code: number,
    private readonly line: number,
  ) {}

  /** The ID under which the queue deduplicates the publisher's messages. */
  get publisherId(): string {
    this.id ??= `${hex(this.peer.session.peer.instance)}-${this.line}`;
    return this.id;
  }

  stored(number: number, count: number, sequence: number, isDuplicate = false): void {
    if (isDuplicate) this.duplicates ??= [];
    const stores = isDuplicate ? this.duplicates! : this.stores;
    const last = stores.length - 3;
    if (
      last >= 0 &&
      stores[last]! + stores[last + 1]! === number &&
      stores[last + 2]! + stores[last + 1]! === sequence
    ) {
      stores[last + 1]! += count;
    } else {
      stores.push(number, count, sequence);
    }
    this.touch();
  }

  refused(number: number, count: number, { code, message, retryable }: PublishRefusal): void {
    const last = this.refusals[this.refusals.length - 1];
    if (last !== undefined && last.code === code && last.message === message && last.first + last.count === number) {
      last.count += count;
    } else {
      this.refusals.push({ first: number, count, code, message, retryable });
    }
    this.touch();
  }

  private touch(): void {
    if (this.dirty) return;
    this.dirty = true;
    this.peer.core.context.flusher.add(this);
    // Write the confirmations before the deliveries of the same commit, so that the next commit overlaps with their jobs.
    this.peer.session.touch();
  }

  flush(): void {
    this.dirty = false;
    const { stores, duplicates, refusals, code, line } = this;
    this.stores = [];
    this.duplicates = undefined;
    this.refusals = [];
    // Split large batches so that no message exceeds the peer's size limit.
    for (let at = 0, from = 0; at < stores.length || from < refusals.length; at += MAX_STORED, from += MAX_REFUSED) {
      const stored = stores.slice(at, at + MAX_STORED);
      const refused = refusals.slice(from, from + MAX_REFUSED);
      this.peer.session.send({ type: Type.PUBLISHED, code, line }, payload.published.encode({ stored, refused }));
    }
    for (let at = 0; duplicates !== undefined && at < duplicates.length; at += MAX_STORED) {
      const fields = { stored: duplicates.slice(at, at + MAX_STORED), refused: [], duplicate: true };
      this.peer.session.send({ type: Type.PUBLISHED, code, line }, payload.published.encode(fields));
    }
  }
}

/** Withholds a publisher's credit until its messages are stored or rejected, which limits the store's write backlog. */
export class PublishCreditHold implements Confirm {
  constructor(
    private readonly to: Confirm,
    private readonly peer: Peer,
    private readonly bytes: number,
    private left: number,
  ) {
    peer.owedReplies++;
  }

  stored(number: number, count: number, sequence: number, isDuplicate?: boolean): void {
    this.to.stored(number, count, sequence, isDuplicate);
    this.done(count);
  }

  refused(number: number, count: number, reason: PublishRefusal): void {
    this.to.refused(number, count, reason);
    this.done(count);
  }

  private done(count: number): void {
    if (this.left <= 0) return;
    this.left -= count;
    if (this.left > 0) return;
    this.peer.owedReplies--;
    this.peer.session.consume(this.bytes);
  }
}
