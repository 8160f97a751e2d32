import { Line } from '../line.js';

/** Who waits for an item: pairs of a user and one of its sessions. */
export type Waiters = readonly number[];

/**
 * A queue in which users take turns, and so do the sessions of a user. Each session's items stay in order. An item that
 * several sessions wait for leaves with the first of their turns.
 */
export class FairQueue<Item> {
  private readonly users = new Rotation<Rotation<Line<Item>>>();
  private readonly waiters = new Map<Item, Waiters>();

  get size(): number {
    return this.waiters.size;
  }

  has(item: Item): boolean {
    return this.waiters.has(item);
  }

  /**
   * Adds an item or changes its waiters. It keeps its place with those that still wait.
   * @param ticket The former place of an item that returns. A user or session without other items returns there too.
   */
  set(item: Item, waiters: Waiters, ticket?: number): void {
    for (let at = 0; at < waiters.length; at += 2) {
      const sessions = this.users.add(waiters[at]!, () => new Rotation(), ticket);
      sessions.add(waiters[at + 1]!, () => new Line(), ticket).add(item, ticket);
    }
    this.remove(item, waiters);
    this.waiters.set(item, waiters);
  }

  delete(item: Item): void {
    this.remove(item, []);
    this.waiters.delete(item);
  }

  /** Removes and returns the item whose turn it is. The queue must not be empty. */
  take(): Item {
    const [item] = this.users.next().next();
    this.delete(item!);
    return item!;
  }

  private remove(item: Item, except: Waiters): void {
    const waiters = this.waiters.get(item) ?? [];
    for (let at = 0; at < waiters.length; at += 2) {
      const [user, session] = [waiters[at]!, waiters[at + 1]!];
      if (except.some((id, index) => index % 2 === 0 && id === user && except[index + 1] === session)) continue;
      const sessions = this.users.get(user);
      const items = sessions?.get(session);
      if (items?.delete(item) && items.size === 0) sessions!.delete(session);
      if (sessions?.size === 0) this.users.delete(user);
    }
  }
}

/** The users or sessions that take turns, by ID. */
class Rotation<Value> {
  private readonly values = new Map<number, Value>();
  private readonly order = new Line<number>();

  get size(): number {
    return this.values.size;
  }

  get(id: number): Value | undefined {
    return this.values.get(id);
  }

  add(id: number, create: () => Value, ticket?: number): Value {
    if (!this.values.has(id)) this.order.add(id, ticket);
    return this.values.getOrInsertComputed(id, create);
  }

  delete(id: number): void {
    this.values.delete(id);
    this.order.delete(id);
  }

  /** Moves the first entry to the end, and returns its value. */
  next(): Value {
    const id = this.order.first!;
    this.order.delete(id);
    this.order.add(id);
    return this.values.get(id)!;
  }
}
