import type { Upstream } from './upstream.js';

/** Intrusive linked list of one provider's upstream subscriptions, oldest first. */
export class UpstreamList implements Iterable<Upstream> {
  size = 0;
  private first: Upstream | undefined = undefined;
  private last: Upstream | undefined = undefined;

  add(upstream: Upstream): void {
    upstream.before = this.last;
    if (this.last === undefined) this.first = upstream;
    else this.last.after = upstream;
    this.last = upstream;
    this.size++;
  }

  /** Removes an upstream subscription, which must be in the list. */
  remove(upstream: Upstream): void {
    const { before, after } = upstream;
    if (before === undefined) this.first = after;
    else before.after = after;
    if (after === undefined) this.last = before;
    else after.before = before;
    upstream.before = undefined;
    upstream.after = undefined;
    this.size--;
  }

  /** Yields the first upstream subscription until the list is empty. The caller must remove each yielded item. */
  *untilEmpty(): Generator<Upstream> {
    while (this.first !== undefined) yield this.first;
  }

  /** Iterates over the upstream subscriptions. The list must not be modified during the iteration. */
  *[Symbol.iterator](): Generator<Upstream> {
    for (let each = this.first; each !== undefined; each = each.after) yield each;
  }
}
