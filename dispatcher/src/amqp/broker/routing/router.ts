import { EMPTY_TABLE, type FieldTable } from '../../codec/table.js';
import type { Binding, Exchange, QueueDestination } from './exchange.js';

/** Capacity of the route cache. Each cached route counts as 1 plus its number of queues. A full cache is cleared. */
const MAX_CACHED = 262_144;

/** The destination queues for an exchange and routing key. */
export interface Route<Q extends QueueDestination> {
  /** The destination queues, without duplicates. */
  readonly queues: readonly Q[];
  /**
   * Whether the route depends on message headers, so that it may differ for another message with the same routing key.
   */
  readonly byHeaders: boolean;
  /**
   * Whether the route stays valid until an exchange or binding changes. False for the default exchange, whose routes
   * depend on which queues exist.
   */
  readonly lasting: boolean;
}

/** Name lookups that a router needs from its virtual host. */
export interface RoutedNames<Q extends QueueDestination> {
  exchange(name: string): Exchange | undefined;
  queue(name: string): Q | undefined;
}

/** Routes messages to queues through exchanges, bindings and alternate exchanges. */
export class Router<Q extends QueueDestination> {
  private readonly cache = new Map<Exchange, Map<string, Route<Q>>>();
  private size = 0;
  /** Number of exchange and binding changes so far. A route computed before the latest change is stale. */
  changes = 0;

  constructor(private readonly names: RoutedNames<Q>) {}

  /** Invalidates the route cache. Call this method after adding or removing an exchange or binding. */
  changed(): void {
    this.changes++;
    this.clearCache();
  }

  private clearCache(): void {
    if (this.cache.size > 0) this.cache.clear();
    this.size = 0;
  }

  find(exchange: Exchange, routingKey: string, headers: FieldTable = EMPTY_TABLE): Route<Q> {
    const keys = this.cache.get(exchange);
    const known = keys?.get(routingKey);
    if (known !== undefined) return known;
    const route = this.search(exchange, [routingKey], headers);
    if (route.lasting && !route.byHeaders) this.addToCache(exchange, routingKey, route);
    return route;
  }

  private addToCache(exchange: Exchange, routingKey: string, route: Route<Q>): void {
    const size = 1 + route.queues.length;
    if (size > MAX_CACHED) return;
    if (this.size + size > MAX_CACHED) this.clearCache();
    const keys = this.cache.get(exchange) ?? new Map<string, Route<Q>>();
    keys.set(routingKey, route);
    this.cache.set(exchange, keys);
    this.size += size;
  }

  /**
   * Routes a message that has several routing keys, as the CC and BCC headers give it. Every exchange on the way sees
   * all keys, and uses its alternate exchange only if none of them matches.
   */
  findAll(exchange: Exchange, keys: readonly string[], headers: FieldTable = EMPTY_TABLE): Route<Q> {
    return keys.length === 1
      ? this.find(exchange, keys[0]!, headers)
      : this.search(exchange, [...new Set(keys)], headers);
  }

  /** Returns the queues that a message to a named exchange can reach, whatever its routing key and headers. */
  reachable(start: Exchange): Q[] {
    const queues = new Set<Q>();
    const exchanges = new Set([start]);
    for (const exchange of exchanges) {
      for (const { destination } of exchange.outgoingBindings()) {
        if (destination.kind === 'exchange') exchanges.add(destination);
        else queues.add(destination as Q);
      }
      const alternate = exchange.alternate === undefined ? undefined : this.names.exchange(exchange.alternate);
      if (alternate !== undefined) exchanges.add(alternate);
    }
    return [...queues];
  }

  private search(start: Exchange, keys: readonly string[], headers: FieldTable): Route<Q> {
    const queues = new Set<Q>();
    // Exchange bindings may form cycles, so visit each exchange only once.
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
        // Every queue is implicitly bound to the default exchange by its name.
        lasting = false;
        for (const key of keys) {
          const queue = this.names.queue(key);
          if (queue === undefined) continue;
          matched = true;
          queues.add(queue);
        }
      } else if (exchange.type === 'fanout' || exchange.type === 'headers') exchange.match('', headers, found);
      else for (const key of keys) exchange.match(key, headers, found);
      if (matched || exchange.alternate === undefined) continue;
      const alternate = this.names.exchange(exchange.alternate);
      if (alternate !== undefined) exchanges.add(alternate);
    }
    return { queues: [...queues], byHeaders, lasting };
  }
}
