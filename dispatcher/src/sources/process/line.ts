let tickets = 0;

/** Returns the place of an item that arrives now. It is valid in every line. */
export const drawTicket = (): number => ++tickets;

/** A set in order of arrival, to which an item can return at its former place in constant time. */
export class Line<Item> {
  /** The items with their tickets. Both maps are in ascending order, and iteration merges them. */
  private readonly arrived = new Map<Item, number>();
  private readonly returned = new Map<Item, number>();

  get size(): number {
    return this.arrived.size + this.returned.size;
  }

  get first(): Item | undefined {
    const [item] = this;
    return item;
  }

  /** Adds a missing item at the end, or at the place of its ticket. Items must return in the order of their tickets. */
  add(item: Item, ticket?: number): void {
    if (this.arrived.has(item) || this.returned.has(item)) return;
    if (ticket === undefined) this.arrived.set(item, drawTicket());
    else this.returned.set(item, ticket);
  }

  delete(item: Item): boolean {
    return this.arrived.delete(item) || this.returned.delete(item);
  }

  /** Only the current item may be deleted during an iteration. */
  [Symbol.iterator](): Iterator<Item> {
    return this.returned.size === 0 ? this.arrived.keys() : this.merge();
  }

  private *merge(): Iterator<Item> {
    const returned = this.returned.entries();
    let next = returned.next();
    for (const [item, ticket] of this.arrived) {
      for (; !next.done && next.value[1] < ticket; next = returned.next()) yield next.value[0];
      yield item;
    }
    for (; !next.done; next = returned.next()) yield next.value[0];
  }
}
