import { EMPTY_TABLE, type FieldTable } from '../../codec/table.js';
import type { Binding, Exchange, QueueDestination } from './exchange.js';

/**
 * So many routing keys and queues behind them are remembered. Beyond it all are forgotten, and those in use are looked for
 * again.
 */
const MAX_REMEMBERED = 262_144;

/** Where messages with a routing key go. */
export interface Route<Q extends QueueDestination> {
  /** Each queue once, whatever the number of ways that lead to it. */
  readonly queues: readonly Q[];
  /** Whether another message with the same routing key may go elsewhere, because of its headers. */
  readonly byHeaders: boolean;
  /** Whether it holds until an exchange or a binding changes. Queues come and go more often. */
  readonly lasting: boolean;
}

/** What a router needs to know of its virtual host. */
export interface RoutedNames<Q extends QueueDestination> {
  exchange(name: string): Exchange | undefined;
  queue(name: string): Q | undefined;
}

/** Finds the queues for messages, through exchanges, bindings and alternate exchanges. */
export class Router<Q extends QueueDestination> {
  private readonly remembered = new Map<Exchange, Map<string, Route<Q>>>();
  private size = 0;
  /** Counts changes of exchanges and bindings: what was found before the last one does not hold any more. */
  changes = 0;

  constructor(private readonly names: RoutedNames<Q>) {}

  /** An exchange or a binding was added or removed. */
  changed(): void {
    this.changes++;
    this.forget();
  }

  private forget(): void {
    this.remembered.clear();
    this.size = 0;
  }

  find(exchange: Exchange, routingKey: string, headers: FieldTable = EMPTY_TABLE): Route<Q> {
    const keys = this.remembered.get(exchange);
    const known = keys?.get(routingKey);
    if (known !== undefined) return known;
    const route = this.search(exchange, routingKey, headers);
    if (route.lasting && !route.byHeaders) this.remember(exchange, routingKey, route);
    return route;
  }

  private remember(exchange: Exchange, routingKey: string, route: Route<Q>): void {
    const size = 1 + route.queues.length;
    if (size > MAX_REMEMBERED) return;
    if (this.size + size > MAX_REMEMBERED) this.forget();
    const keys = this.remembered.get(exchange) ?? new Map<string, Route<Q>>();
    keys.set(routingKey, route);
    this.remembered.set(exchange, keys);
    this.size += size;
  }

  private search(start: Exchange, routingKey: string, headers: FieldTable): Route<Q> {
    const queues = new Set<Q>();
    // exchanges may be bound in circles: each is visited once
    const exchanges = new Set([start]);
    let byHeaders = false;
    let lasting = true;
    for (const exchange of exchanges) {
      let matched = false;
      const found = ({ destination }: Binding) => {
        matched = true;
        if (destination.kind === 'exchange') exchanges.add(destination);
        else queues.add(destination as Q);
      };
      if (exchange.type === 'headers') byHeaders = true;
      if (exchange.name === '') {
        // every queue is bound to the default exchange by its name
        lasting = false;
        const queue = this.names.queue(routingKey);
        if (queue !== undefined) {
          matched = true;
          queues.add(queue);
        }
      } else exchange.match(routingKey, headers, found);
      if (matched || exchange.alternate === undefined) continue;
      const alternate = this.names.exchange(exchange.alternate);
      if (alternate !== undefined) exchanges.add(alternate);
    }
    return { queues: [...queues], byHeaders, lasting };
  }
}
