import { type Log, type Random, TrunklineError } from '@trunkline/proto/internal';
import type { Confirm, Queue, QueueEntry, QueueName, Queues } from '../../queues/index.js';
import { AmqpError } from '../codec/reply.js';
import { BrokerConnectionImpl } from './connection.js';
import { type BrokerContext, type BrokerLimits, brokerLimits } from './context.js';
import { DefinitionsImport } from './definitions/import.js';
import { encodeVhost, RECORDS, vhostRecord } from './definitions/records.js';
import { BrokerRestorer } from './definitions/restorer.js';
import { exchangeForm } from './format/stored-content.js';
import { cleanName, describeResource } from './names.js';
import type { BrokerConnection, BrokerPort, ConnectionPort, ConnectionTerms } from './ports.js';
import { Backpressure } from './publish/backpressure.js';
import { fanOut } from './publish/publish-scheduler.js';
import { AmqpQueue } from './queues/amqp-queue.js';
import { DeadLetters } from './queues/dead-letters.js';
import { VirtualHost } from './virtual-host.js';

/** Name of the default virtual host, which always exists. */
export const DEFAULT_VHOST = '/';

export interface BrokerOptions {
  readonly queues: Queues;
  readonly random: Random;
  readonly log: Log;
  /** Returns the time in milliseconds since the Unix epoch. */
  readonly date: () => number;
  /** Range of service codes assigned to queues that AMQP clients declare. */
  readonly codes: { readonly from: number; readonly to: number };
  /** Whether a service code is used by something other than a queue, such as a live service. */
  readonly isTaken?: ((code: number) => boolean) | undefined;
  readonly limits?: Partial<BrokerLimits> | undefined;
  /** Whether the broker runs in a cluster that keeps only one copy of each queue. */
  readonly lacksReplicas?: boolean;
}

/** The AMQP broker: owns the virtual hosts and tracks client connections. Performs no socket I/O. */
export class Broker implements BrokerPort, BrokerContext {
  readonly queues: Queues;
  readonly random: Random;
  readonly log: Log;
  readonly deadLetters: DeadLetters;
  readonly owners = new Map<number, AmqpQueue>();
  readonly vhosts = new Map<string, VirtualHost>();
  readonly connections = new Set<BrokerConnectionImpl>();
  readonly backpressure: Backpressure;
  private readonly limits: BrokerLimits;
  private bindings = 0;
  /** ID of the latest connection, which is also the number of connections since startup. */
  lastConnection = 0;
  /** The pending store commit that contains the latest topology changes. */
  private commit: Promise<void> | undefined = undefined;
  private recordsDue = false;

  constructor(private readonly options: BrokerOptions) {
    const { queues, random, log, date, limits } = options;
    this.queues = queues;
    this.random = random;
    this.log = log;
    this.backpressure = new Backpressure(queues);
    this.deadLetters = new DeadLetters(date, log);
    this.limits = { ...brokerLimits, ...limits };
  }

  /** A client that declares a quorum queue relies on its durability, and in a cluster on its replicas. */
  get quorumRefusal(): string | undefined {
    if (this.queues.store === undefined) return 'quorum queues need "dataDirectory" in the configuration';
    return this.options.lacksReplicas ? 'quorum queues need a list of nodes in "cluster.home"' : undefined;
  }

  /**
   * Restores the broker's state from the store and the configuration. The queue engine must already be open and
   * configured.
   */
  open(): void {
    const restorer = new BrokerRestorer(this, this.queues.takeRecordSet(RECORDS));
    for (const name of [DEFAULT_VHOST, ...restorer.vhosts]) this.vhosts.set(name, new VirtualHost(name, this));
    restorer.restore();
    this.bindings = restorer.lastBinding;
    restorer.settleSuspended();
    for (const [key, record] of restorer.takeImports()) DefinitionsImport.resume(this, key, record);
    this.queues.listener = {
      declared: (entry) => this.declared(entry),
      removed: (entry) => this.removed(entry),
      deleted: ({ declaration: { by, code } }) => {
        if (by !== 'amqp') for (const host of this.vhosts.values()) host.deleteSuspended(code);
      },
      started: () => {
        for (const queue of this.owners.values()) queue.touch();
      },
    };
  }

  private removed({ queue, declaration: { code } }: QueueEntry): void {
    const owner = this.owners.get(code);
    if (owner?.configured && !queue.closed) owner.host.suspendBindings(owner, code);
    owner?.lost(code);
  }

  /** Exposes a configured queue to AMQP clients if the queue has an AMQP name. */
  declared(entry: QueueEntry): void {
    const { by, amqp, code } = entry.declaration;
    if (by === 'amqp' || amqp === undefined || this.owners.has(code)) return;
    const host = this.vhosts.get(amqp.vhost) ?? this.addVhost(amqp.vhost);
    const queue = AmqpQueue.adopt(host, entry, amqp.name);
    host.queues.set(amqp.name, queue);
    host.suspended.resume(queue);
  }

  // ---- Virtual hosts ----

  /** @throws AmqpError PRECONDITION_FAILED */
  addVhost(given: string): VirtualHost {
    const name = cleanName(given);
    const known = this.vhosts.get(name);
    if (known !== undefined) return known;
    this.limit('vhosts', this.vhosts.size, `vhost '${name}'`);
    const host = new VirtualHost(name, this);
    this.vhosts.set(name, host);
    this.record(vhostRecord(name), encodeVhost(name));
    return host;
  }

  /**
   * Deletes a virtual host and its contents, and closes its connections.
   * @throws AmqpError ACCESS_REFUSED
   */
  removeVhost(name: string): boolean {
    const host = this.vhosts.get(name);
    if (host === undefined) return false;
    if (name === DEFAULT_VHOST) throw new AmqpError('ACCESS_REFUSED', `the default vhost '${name}' cannot be deleted`);
    host.checkRemovable();
    this.vhosts.delete(name);
    for (const connection of [...this.connections]) {
      if (connection.host !== host) continue;
      connection.port.ended(new AmqpError('CONNECTION_FORCED', `vhost '${name}' is deleted`));
    }
    host.clear();
    this.record(vhostRecord(name), null);
    return true;
  }

  // ---- Connections ----

  connect(terms: ConnectionTerms, port: ConnectionPort): BrokerConnection {
    const host = this.vhosts.get(terms.vhost);
    if (host === undefined) throw new AmqpError('NOT_ALLOWED', `vhost '${terms.vhost}' not found`);
    const connection = new BrokerConnectionImpl(this, host, terms, port);
    this.connections.add(connection);
    return connection;
  }

  nextConnection(): number {
    return ++this.lastConnection;
  }

  date(): number {
    return this.options.date();
  }

  closed(connection: BrokerConnectionImpl): void {
    this.connections.delete(connection);
  }

  // ---- Recording live responses to exchanges ----

  /**
   * Publishes a message in Trunkline's own format to an exchange, with the message key as the routing key. The publish
   * is confirmed even if no queue matches.
   * @param admits Called with the destination queues. After a result of false, the message is not published or confirmed.
   * @param refusedBy Called for each queue that refuses the message.
   */
  publishTo(
    { vhost, name }: QueueName,
    message: Uint8Array,
    confirm: Confirm,
    admits?: (queues: readonly AmqpQueue[]) => boolean,
    refusedBy?: (queue: Queue) => void,
  ): void {
    const host = this.vhosts.get(vhost);
    const exchange = host?.exchanges.get(name);
    if (host === undefined || exchange === undefined) {
      const text = `no ${describeResource('exchange', name, vhost)}`;
      confirm.refused(0, 1, { code: 'UNKNOWN_SERVICE', message: text, retryable: false });
      return;
    }
    const { routingKey, headers, stored } = exchangeForm(message, name);
    const { queues } = host.router.find(exchange, routingKey, headers);
    if (queues.length === 0) {
      confirm.stored(0, 1, 0);
      return;
    }
    if (admits?.(queues) === false) return;
    const messages = { buffer: stored, start: 0, end: stored.length, count: 1, number: 0, priority: 0 };
    fanOut(queues, messages, confirm, refusedBy && ((queue) => refusedBy(recordedIn(queue))));
  }

  /** Returns the queues that an exchange can route a recorded response to. */
  queuesOf({ vhost, name }: QueueName): Queue[] {
    const host = this.vhosts.get(vhost);
    const exchange = host?.exchanges.get(name);
    return exchange === undefined ? [] : host!.router.reachable(exchange).map(recordedIn);
  }

  // ---- Persistence ----

  record(key: string, bytes: Uint8Array | null): void {
    if (this.queues.store === undefined) return;
    this.queues.committer.record(key, bytes);
    this.recordsDue = true;
  }

  async stored(): Promise<void> {
    if (this.recordsDue) {
      this.recordsDue = false;
      const commit = this.queues.committer.flushed();
      const forget = () => {
        if (this.commit === commit) this.commit = undefined;
      };
      this.commit = commit;
      commit.then(forget, forget);
    }
    try {
      await this.commit;
    } catch (cause) {
      if (!(cause instanceof TrunklineError)) throw cause;
      throw new AmqpError('RESOURCE_ERROR', `the store is not accepting writes: ${cause.message}`);
    }
  }

  close(): void {
    this.backpressure.close();
    this.queues.listener = undefined;
    for (const host of this.vhosts.values()) for (const queue of host.queues.values()) queue.stopExpiry();
  }

  // ---- Limits ----

  nextBinding(): number {
    return ++this.bindings;
  }

  takeCode(place: string): number {
    const { codes, isTaken } = this.options;
    for (let tries = 0; tries <= codes.to - codes.from; tries++) {
      const code = this.queues.freeCode(codes.from, codes.to);
      if (code === undefined) break;
      if (!isTaken?.(code)) return code;
    }
    throw new AmqpError('PRECONDITION_FAILED', `cannot declare ${place}: all service codes for queues are in use`);
  }

  limit(what: keyof BrokerLimits, count: number, place: string): void {
    const bound = this.limits[what];
    if (count < bound) return;
    throw new AmqpError('PRECONDITION_FAILED', `cannot declare ${place}: the limit of ${bound} ${what} is reached`);
  }
}

/** Recorded responses have the lowest priority. */
const recordedIn = ({ levels }: AmqpQueue): Queue => levels.at(-1)!.queue;
