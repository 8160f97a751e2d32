import { AmqpError } from '../../codec/reply.js';
import type { FieldTable } from '../../codec/table.js';
import { encodeNames } from '../format/stored-form.js';
import { describeResource } from '../names.js';
import type { PublishTarget } from '../ports.js';
import type { AmqpQueue } from '../queues/amqp-queue.js';
import type { Exchange } from '../routing/exchange.js';
import type { Route } from '../routing/router.js';
import type { VirtualHost } from '../virtual-host.js';

/** An exchange and a routing key that a channel publishes to. */
export interface Target extends PublishTarget {
  /** The exchange name and routing key, encoded as they are stored in each message. */
  readonly encoded: Uint8Array;
  /**
   * Returns the route for a message.
   * @param copies Additional routing keys from the CC and BCC headers.
   * @throws AmqpError NOT_FOUND if the exchange was deleted.
   */
  route(headers?: FieldTable, copies?: readonly string[]): Route<AmqpQueue>;
}

/**
 * Returns a publish destination that is fixed to the given queues, regardless of later changes to exchanges and
 * bindings.
 */
export function fixedTarget({ exchange, routingKey, encoded }: Target, queues: readonly AmqpQueue[]): Target {
  const route = { queues, byHeaders: false, lasting: true };
  return { exchange, routingKey, encoded, route: () => route, hasLostQueue: () => queues.some(({ closed }) => closed) };
}

/** A publish destination whose queues are determined by the current exchanges and bindings. */
export class ExchangeTarget implements Target {
  readonly encoded: Uint8Array;
  private found: Exchange | undefined = undefined;

  /** @throws AmqpError NOT_FOUND, ACCESS_REFUSED */
  constructor(
    readonly host: VirtualHost,
    readonly exchange: string,
    readonly routingKey: string,
  ) {
    this.encoded = encodeNames(exchange, routingKey);
    this.find();
  }

  private find(): Exchange {
    if (this.found !== undefined && !this.found.deleted) return this.found;
    const exchange = this.host.exchange(this.exchange);
    if (exchange.internal) {
      const place = describeResource('exchange', exchange.name, this.host.name);
      throw new AmqpError('ACCESS_REFUSED', `cannot publish to internal ${place}`);
    }
    this.found = exchange;
    return exchange;
  }

  route(headers?: FieldTable, copies?: readonly string[]): Route<AmqpQueue> {
    const exchange = this.find();
    const { router } = this.host;
    if (copies === undefined) return router.find(exchange, this.routingKey, headers);
    return router.findAll(exchange, [this.routingKey, ...copies], headers);
  }
}
