import { TrunklineError } from '@trunkline/proto';
import { AmqpError } from '../../codec/reply.js';
import { EMPTY_TABLE } from '../../codec/table.js';
import type { Broker } from '../broker.js';
import { AmqpQueue } from '../queues/amqp-queue.js';
import { Binding, Exchange } from '../routing/exchange.js';
import type { VirtualHost } from '../virtual-host.js';
import { Policy } from './policies.js';
import {
  decodeBinding,
  decodeExchange,
  decodePolicy,
  decodeQueueTerms,
  decodeVhost,
  IMPORT_RECORD,
  queueTermsRecord,
  recordKinds,
} from './records.js';

/**
 * Restores virtual hosts, policies, exchanges, queues and bindings from their records. Unreadable records are logged
 * and skipped, and records that refer to missing objects are deleted.
 */
export class BrokerRestorer {
  readonly vhosts: readonly string[];
  /** Highest binding record ID found in the store. */
  lastBinding = 0;

  constructor(
    private readonly broker: Broker,
    private readonly records: ReadonlyMap<string, Uint8Array>,
  ) {
    this.vhosts = this.read(recordKinds.vhost, decodeVhost).map(([, name]) => name);
  }

  /** Definitions imports that were in progress when the process stopped. */
  get imports(): (readonly [key: string, record: Uint8Array])[] {
    return [...this.records].filter(([key]) => key.startsWith(IMPORT_RECORD));
  }

  restore(): void {
    for (const [key, { vhost, ...terms }] of this.read(recordKinds.policy, decodePolicy)) {
      this.host(vhost, key)?.policies.put(new Policy(terms));
    }
    for (const [key, stored] of this.read(recordKinds.exchange, decodeExchange)) {
      const host = this.host(stored.vhost, key);
      if (host?.exchanges.has(stored.name) === false) host.exchanges.set(stored.name, new Exchange(stored));
    }
    for (const host of this.broker.vhosts.values()) host.applyToExchanges();
    this.restoreQueues();
    this.restoreBindings();
  }

  private restoreQueues(): void {
    const terms = new Map(this.read(recordKinds.queue, decodeQueueTerms));
    for (const entry of this.broker.queues.all()) {
      const { by, amqp, code } = entry.declaration;
      if (amqp === undefined) continue;
      const key = queueTermsRecord(code);
      // A queue whose declaration is missing or unreadable keeps its name and messages, and has no arguments.
      const known = terms.get(key) ?? { ...amqp, autoDelete: false, args: EMPTY_TABLE, levels: new Map() };
      terms.delete(key);
      if (by !== 'amqp') this.broker.declared(entry);
      else {
        const host = this.host(amqp.vhost, key);
        host?.queues.set(amqp.name, AmqpQueue.restore(host, entry, known));
      }
    }
    for (const key of terms.keys()) this.broker.record(key, null);
  }

  private restoreBindings(): void {
    for (const [key, stored] of this.read(recordKinds.binding, decodeBinding)) {
      const { vhost, source: from, destination: to, toExchange, routingKey, args } = stored;
      this.lastBinding = Math.max(this.lastBinding, Number(key.slice(recordKinds.binding.length)));
      const host = this.host(vhost, key);
      const source = host?.exchanges.get(from);
      const destination = toExchange ? host?.exchanges.get(to) : host?.queues.get(to);
      if (host === undefined || source === undefined || destination === undefined) {
        this.broker.record(key, null);
        continue;
      }
      const binding = new Binding(source, destination, routingKey, args);
      binding.record = key;
      host.addBinding(binding);
    }
  }

  private host(name: string, key: string): VirtualHost | undefined {
    const host = this.broker.vhosts.get(name);
    if (host === undefined) this.broker.record(key, null);
    return host;
  }

  private read<T>(kind: string, decode: (bytes: Uint8Array) => T): (readonly [key: string, value: T])[] {
    const read: (readonly [string, T])[] = [];
    for (const [key, bytes] of this.records) {
      if (!key.startsWith(kind)) continue;
      try {
        read.push([key, decode(bytes)]);
      } catch (error) {
        if (!(error instanceof TrunklineError || error instanceof AmqpError)) throw error;
        this.broker.log.error({ record: key, error: error.message }, 'unreadable AMQP broker record skipped');
      }
    }
    return read;
  }
}
