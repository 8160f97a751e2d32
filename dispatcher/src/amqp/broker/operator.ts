import { TrunklineError } from '@trunkline/proto';
import { type Actor, UNRESTRICTED } from '../../access/role.js';
import type {
  BindingRow,
  BrokerTotals,
  ExchangeRow,
  OperatedBroker,
  PolicyRow,
  PublishedMessage,
  QueueLimit,
  QueueTermsRow,
  VhostRow,
} from '../../admin/amqp/broker.js';
import type { AmqpChannelRow, AmqpConnectionRow, AmqpConsumerRow } from '../../admin/amqp/clients.js';
import type { RedriveDestination, RedriveRoute } from '../../queues/index.js';
import { AmqpError } from '../codec/reply.js';
import type { Broker } from './broker.js';
import { channelRows, connectionRows, consumerRows } from './client-rows.js';
import { exportDefinitions } from './definitions/export.js';
import { DefinitionsImport, type DefinitionsReport } from './definitions/import.js';
import { atOnce, type Pace } from './definitions/reader.js';
import { plainTable, tableOf } from './format/plain-table.js';
import { cleanName, type NamedKind, PermissionError } from './names.js';
import { OperatorAccess } from './operator-access.js';
import { publishOne } from './operator-publish.js';
import type { BindingTerms, VirtualHostRight } from './ports.js';
import { extractCopies } from './publish/carbon-copies.js';
import { deadLetterDestinations, parkingQueues } from './queues/dead-letters.js';
import { amqpDestination, amqpRoute } from './queues/redrive-route.js';
import type { VirtualHost } from './virtual-host.js';

/** Implements the admin views and actions for the AMQP broker. */
export class BrokerOperator implements OperatedBroker {
  readonly access: OperatorAccess;

  constructor(
    private readonly broker: Broker,
    private readonly version: string,
    private readonly pace: Pace = atOnce,
    private readonly actor: Actor = UNRESTRICTED,
  ) {
    this.access = new OperatorAccess(actor);
  }

  actingAs(actor: Actor): BrokerOperator {
    return new BrokerOperator(this.broker, this.version, this.pace, actor);
  }

  checkQueue(code: number, right: VirtualHostRight): void {
    const queue = this.broker.owners.get(code);
    if (queue === undefined || queue.configured) return;
    this.query(() => this.access.check(queue.host.name, right, 'queue', queue.name));
  }

  redriveRoute(code: number, bytes: Uint8Array, at: number, keepXDeath = false): RedriveRoute | string {
    const deadLetters = this.broker.owners.get(code);
    if (deadLetters === undefined) return `queue ${code} is not an AMQP queue`;
    const route = amqpRoute(deadLetters, bytes, at, keepXDeath);
    if (typeof route === 'string') return route;
    const { configured, host, name } = this.broker.owners.get(route.code)!;
    if (configured || this.actor.role.allowsIn(host.name, 'write', name)) return route;
    return `the role may not write to the AMQP queue ${JSON.stringify(name)}`;
  }

  redriveDestination(code: number): RedriveDestination | undefined {
    const queue = this.broker.owners.get(code);
    return queue && amqpDestination(queue);
  }

  redriveSources(code: number): number[] {
    const queue = this.broker.owners.get(code);
    if (queue?.args.deadLetterExchange === undefined) return [];
    const { host } = queue;
    if (deadLetterDestinations(host, host.queues.values()).has(queue)) return [];
    return [...deadLetterDestinations(host, [queue])].flatMap(({ levels }) => levels.map((level) => level.code));
  }

  priorityCodes(code: number): number[] {
    const levels = this.broker.owners.get(code)?.levels ?? [];
    return levels.at(-1)?.code === code ? levels.slice(0, -1).map((level) => level.code) : [];
  }

  queueLimits(code: number): QueueLimit[] {
    const queue = this.broker.owners.get(code);
    if (queue === undefined || queue.levels.at(-1)?.code !== code) return [];
    const { maxLength = 0, maxLengthBytes = 0, overflow, deadLetterExchange } = queue.args;
    const drops = overflow === 'drop-head';
    // Such a queue passes its oldest messages on by design, and loses none.
    if (maxLength + maxLengthBytes === 0 || (drops && deadLetterExchange !== undefined)) return [];
    const bytes = maxLengthBytes === 0 ? 0 : queue.levels.reduce((sum, { measuredBytes }) => sum + measuredBytes, 0);
    return [
      { option: 'x-max-length', unit: 'messages', used: queue.messageCount, max: maxLength, drops },
      { option: 'x-max-length-bytes', unit: 'bytes', used: bytes, max: maxLengthBytes, drops },
    ];
  }

  totals(): BrokerTotals {
    const { connections, lastConnection } = this.broker;
    const totals = { connections: connections.size, blocked: 0, channels: 0, consumers: 0, opened: lastConnection };
    for (const { channels, blockedReason } of connections) {
      if (blockedReason !== undefined) totals.blocked++;
      totals.channels += channels.size;
      for (const { consumers } of channels) totals.consumers += consumers.size;
    }
    return totals;
  }

  *deadLetterCodes(): Generator<number> {
    for (const host of this.broker.vhosts.values()) {
      for (const { levels } of parkingQueues(host)) for (const { code } of levels) yield code;
    }
  }

  *vhosts(): Generator<VhostRow> {
    const connections = new Map<VirtualHost, number>();
    for (const { host } of this.broker.connections) connections.set(host, (connections.get(host) ?? 0) + 1);
    for (const host of this.broker.vhosts.values()) {
      const { name, exchanges, queues, bindingCount: bindings } = host;
      yield { name, connections: connections.get(host) ?? 0, exchanges: exchanges.size, queues: queues.size, bindings };
    }
  }

  *exchanges(): Generator<ExchangeRow> {
    for (const { name: vhost, exchanges } of this.broker.vhosts.values()) {
      for (const { name, type, durable, autoDelete, internal, bindingCount, args } of exchanges.values()) {
        const flags = { durable, autoDelete, internal };
        yield { vhost, name, type, ...flags, bindings: bindingCount, arguments: plainTable(args) };
      }
    }
  }

  *bindings(): Generator<BindingRow> {
    for (const { name: vhost, exchanges } of this.broker.vhosts.values()) {
      for (const exchange of exchanges.values()) {
        for (const { destination, routingKey: key, durable, args } of exchange.outgoingBindings()) {
          const ends = { source: exchange.name, destination: destination.name, to: destination.kind };
          yield { vhost, ...ends, key, durable, arguments: plainTable(args) };
        }
      }
    }
  }

  *policies(): Generator<PolicyRow> {
    for (const { name: vhost, policies } of this.broker.vhosts.values()) {
      for (const { definition, ...terms } of policies) {
        const { name, pattern, applyTo, priority, byOperator } = terms;
        yield { vhost, name, pattern, applyTo, priority, byOperator, definition: plainTable(definition) };
      }
    }
  }

  connections(): Iterable<AmqpConnectionRow> {
    return connectionRows(this.broker);
  }

  channels(): Iterable<AmqpChannelRow> {
    return channelRows(this.broker);
  }

  consumers(): Iterable<AmqpConsumerRow> {
    return consumerRows(this.broker);
  }

  /** Forcibly closes a connection. Returns whether the connection existed. */
  closeConnection(id: number, reason: string): boolean {
    for (const { id: known, port } of this.broker.connections) {
      if (known !== id) continue;
      port.ended(new AmqpError('CONNECTION_FORCED', reason));
      return true;
    }
    return false;
  }

  declareVhost(name: string): Promise<void> {
    return this.change(() => {
      this.access.enter(cleanName(name));
      this.broker.addVhost(name);
    });
  }

  deleteVhost(name: string): Promise<boolean> {
    return this.change(() => {
      this.access.enter(name);
      const host = this.broker.vhosts.get(name);
      if (host !== undefined) this.access.checkDeletion(host);
      return this.broker.removeVhost(name);
    });
  }

  declareExchange({ vhost, arguments: args, ...terms }: Omit<ExchangeRow, 'bindings'>): Promise<void> {
    return this.change(
      () => void this.host(vhost).declareExchange({ ...terms, arguments: tableOf(args) }, this.access.enter(vhost)),
    );
  }

  deleteExchange(vhost: string, name: string): Promise<boolean> {
    return this.change(() => {
      const host = this.host(vhost);
      const existed = host.exchanges.has(name);
      host.deleteExchange(name, false, this.access.enter(vhost));
      return existed;
    });
  }

  declareQueue({ vhost, arguments: args, ...terms }: QueueTermsRow): Promise<string> {
    return this.change(
      () =>
        this.host(vhost).declareQueue(
          { ...terms, exclusive: false, arguments: tableOf(args) },
          this.access.enter(vhost),
        ).name,
    );
  }

  deleteQueue(vhost: string, name: string): Promise<boolean> {
    return this.change(() => {
      const host = this.host(vhost);
      const existed = host.queues.has(name);
      host.deleteQueue(name, { ifUnused: false, ifEmpty: false }, this.access.enter(vhost));
      return existed;
    });
  }

  bind(binding: Omit<BindingRow, 'durable'>): Promise<void> {
    return this.change(() =>
      this.host(binding.vhost).bind(binding.to as NamedKind, termsOf(binding), this.access.enter(binding.vhost)),
    );
  }

  unbind(binding: Omit<BindingRow, 'durable'>): Promise<boolean> {
    return this.change(() => {
      const host = this.host(binding.vhost);
      const before = host.bindingCount;
      host.unbind(binding.to as NamedKind, termsOf(binding), this.access.enter(binding.vhost));
      return host.bindingCount < before;
    });
  }

  setPolicy({ vhost, definition, ...terms }: PolicyRow): Promise<void> {
    return this.change(() => this.host(vhost).setPolicy({ ...terms, definition: tableOf(definition) }));
  }

  deletePolicy(vhost: string, name: string, byOperator: boolean): Promise<boolean> {
    return this.change(() => this.host(vhost).deletePolicy(name, byOperator));
  }

  route(vhost: string, exchange: string, key: string, headers: object): readonly string[] {
    return this.query(() => {
      const host = this.host(vhost);
      const { copies, properties } = extractCopies({ headers: tableOf(headers) }, undefined);
      const { queues } = host.router.findAll(host.exchange(exchange), [key, ...copies], properties.headers);
      return queues.map(({ name }) => name);
    });
  }

  publish({ vhost, exchange, key, headers, body }: PublishedMessage): Promise<readonly string[]> {
    return this.change(async () => {
      this.access.check(vhost, 'write', 'exchange', exchange);
      const properties = { headers: tableOf(headers) };
      const queues = await publishOne(this.host(vhost), exchange, key, properties, new TextEncoder().encode(body));
      return queues.map(({ name }) => name);
    });
  }

  definitions(vhost?: string): Promise<string> {
    return this.change(() => {
      if (vhost === undefined) for (const name of this.broker.vhosts.keys()) this.access.enter(name);
      const versions = { product_name: 'Trunkline', product_version: this.version };
      return exportDefinitions(this.broker, versions, this.pace, vhost === undefined ? undefined : this.host(vhost));
    });
  }

  takeDefinitions(definitions: unknown, vhost: string): Promise<DefinitionsReport> {
    return this.change(() => new DefinitionsImport(this.broker, vhost, this.pace).run(definitions, this.access));
  }

  /** @throws AmqpError NOT_FOUND, or ACCESS_REFUSED if the operator has no access to the virtual host. */
  private host(name: string): VirtualHost {
    this.access.enter(name);
    const host = this.broker.vhosts.get(name);
    if (host === undefined) throw new AmqpError('NOT_FOUND', `no vhost '${name}'`);
    return host;
  }

  /**
   * Applies a change and waits until the change is stored.
   * @throws TrunklineError OPTION_INVALID, FORBIDDEN
   */
  private async change<T>(make: () => T | Promise<T>): Promise<T> {
    try {
      const result = await make();
      await this.broker.stored();
      return result;
    } catch (error) {
      throw toAdminError(error);
    }
  }

  private query<T>(find: () => T): T {
    try {
      return find();
    } catch (error) {
      throw toAdminError(error);
    }
  }
}

function toAdminError(error: unknown): unknown {
  if (!(error instanceof AmqpError)) return error;
  return new TrunklineError(error instanceof PermissionError ? 'FORBIDDEN' : 'OPTION_INVALID', error.text, {
    cause: error,
  });
}

function termsOf({ source, destination, key, arguments: args }: Omit<BindingRow, 'durable'>): BindingTerms {
  return { source, destination, routingKey: key, arguments: tableOf(args) };
}
