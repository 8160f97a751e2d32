import { Fifo } from '@trunkline/proto/internal';
import { OverloadQueue, type QueueTraits } from './overload-queue.js';

/** Number of bytes after which a service passes its turn on. */
const TURN_BYTES = 64 * 1024;

export interface TurnTraits<Item> extends QueueTraits<Item> {
  service(item: Item): number;
}

/**
 * Orders what waits for a link, so that one service cannot starve the others. Half of the bytes follow one
 * `OverloadQueue`, and the services other than the one at its head take turns for the other half. A queue for each
 * service would notice an overload much later, because each would see only its own timeouts.
 */
export class ServiceTurns<Item> {
  /** Takes the outcomes of the items. */
  readonly order: OverloadQueue<Item>;
  /** The items of each service in order of arrival, with the services in the order of their turns. */
  private readonly services = new Map<number, Fifo<Item>>();
  /** Bytes by which `order` is ahead of the turns. */
  private lead = 0;
  private turnBytes = 0;
  /** The service that has taken the last item as its turn. Undefined if that item followed `order`. */
  private turn: number | undefined = undefined;

  constructor(private readonly traits: TurnTraits<Item>) {
    this.order = new OverloadQueue(traits);
  }

  /** Includes the items that no longer wait but have not been removed yet. */
  get size(): number {
    return this.order.size;
  }

  push(item: Item): void {
    const code = this.traits.service(item);
    const items = this.services.get(code) ?? this.services.set(code, new Fifo()).get(code)!;
    this.trim(items);
    items.push(item);
    this.order.push(item);
  }

  /** Removes the next item, which may be one that no longer waits. The caller then reports its size to `charge`. */
  shift(now: number): Item | undefined {
    const { order, traits } = this;
    const due = order.peek(now);
    if (due === undefined) return undefined;
    const other = this.lead > 0 && traits.isWaiting(due) ? this.takeTurn(traits.service(due)) : undefined;
    if (other !== undefined) return other;
    this.turn = undefined;
    order.take(due, now);
    if (order.size === 0) this.services.clear();
    return due;
  }

  private takeTurn(except: number): Item | undefined {
    for (const [code, items] of this.services) {
      if (code === except) continue;
      this.trim(items);
      if (items.size === 0) {
        this.services.delete(code);
        continue;
      }
      this.turn = code;
      const at = this.order.isOverloaded ? items.size - 1 : 0;
      const item = items.at(at)!;
      items.remove(at, 1);
      return item;
    }
    this.lead = 0;
    return undefined;
  }

  charge(bytes: number): void {
    const { turn, services } = this;
    if (turn === undefined) {
      this.lead += bytes;
      return;
    }
    this.lead -= bytes;
    this.turnBytes += bytes;
    const items = services.get(turn);
    if (this.turnBytes < TURN_BYTES || items === undefined) return;
    this.turnBytes = 0;
    services.delete(turn);
    services.set(turn, items);
  }

  /** Removes the items that no longer wait. */
  compact(): void {
    const isWaiting = (item: Item) => this.traits.isWaiting(item);
    this.order.retain(isWaiting);
    for (const [code, items] of this.services) {
      items.retain(isWaiting);
      if (items.size === 0) this.services.delete(code);
    }
  }

  private trim(items: Fifo<Item>): void {
    const { traits } = this;
    while (items.size > 0 && !traits.isWaiting(items.peek()!)) items.shift();
    while (items.size > 0 && !traits.isWaiting(items.at(items.size - 1)!)) items.remove(items.size - 1, 1);
  }
}
