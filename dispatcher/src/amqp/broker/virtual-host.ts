import { AmqpError } from '../codec/reply.js';
import { EMPTY_TABLE, type FieldTable, textOf } from '../codec/table.js';
import type { BrokerContext } from './context.js';
import { Policies, Policy, type PolicyTerms } from './definitions/policies.js';
import {
  bindingRecord,
  encodeBinding,
  encodeExchange,
  encodePolicy,
  exchangeRecord,
  policyRecord,
} from './definitions/records.js';
import {
  type BrokerUser,
  checkReserved,
  checkRight,
  cleanName,
  describeResource,
  GENERATED_PREFIX,
  type NamedKind,
  randomName,
  shortString,
} from './names.js';
import type { BindingTerms, ExchangeTerms, QueueTerms, VirtualHostRight } from './ports.js';
import { AmqpQueue, type QueueProperties } from './queues/amqp-queue.js';
import { isDeadLettering } from './queues/pending-expiry.js';
import { checkSameArgument, inequivalent, QueueArguments } from './queues/queue-arguments.js';
import {
  ALTERNATE,
  Binding,
  type Destination,
  Exchange,
  type ExchangeDefinition,
  type ExchangeType,
  exchangeTypes,
} from './routing/exchange.js';
import { HeaderMatch } from './routing/header-match.js';
import { Router } from './routing/router.js';
import { SuspendedBindings } from './routing/suspended-bindings.js';

const predeclared: readonly (readonly [name: string, type: ExchangeType])[] = [
  ['', 'direct'],
  ['amq.direct', 'direct'],
  ['amq.fanout', 'fanout'],
  ['amq.topic', 'topic'],
  ['amq.headers', 'headers'],
  ['amq.match', 'headers'],
];

/**
 * A virtual host: its exchanges, queues and bindings, and the rules for declaring and deleting them. Changes take
 * effect immediately, and durable changes are written in the next commit. Methods throw an AmqpError wherever RabbitMQ
 * reports an error.
 */
export class VirtualHost {
  readonly exchanges = new Map<string, Exchange>();
  readonly queues = new Map<string, AmqpQueue>();
  readonly router = new Router<AmqpQueue>({
    exchange: (name) => this.exchanges.get(name),
    queue: (name) => this.queues.get(name),
  });
  readonly policies = new Policies();
  readonly suspended = new SuspendedBindings(this);
  bindingCount = 0;

  constructor(
    readonly name: string,
    readonly context: BrokerContext,
  ) {
    for (const [exchange, type] of predeclared) {
      const terms = { type, durable: true, autoDelete: false, internal: false, args: EMPTY_TABLE };
      this.exchanges.set(exchange, new Exchange({ name: exchange, ...terms }));
    }
  }

  // ---- Exchanges ----

  declareExchange(terms: ExchangeTerms, user: BrokerUser): Exchange {
    const type = exchangeTypes.find((known) => known === terms.type);
    if (type === undefined) throw unknownType(terms.type);
    const name = cleanName(terms.name);
    checkNotDefault(name);
    this.checkRight(user, 'configure', 'exchange', name);
    const { durable, autoDelete, internal, arguments: args } = terms;
    const definition = { name, type, durable, autoDelete, internal, args };
    const existing = this.exchanges.get(name);
    if (existing !== undefined) {
      checkSameExchange(existing, definition, describeResource('exchange', name, this.name));
      return existing;
    }
    checkReserved('exchange', name);
    this.checkOtherExchange(ALTERNATE, args, 'exchange', name, user);
    this.context.limit('exchanges', this.exchanges.size, describeResource('exchange', name, this.name));
    return this.addExchange(definition);
  }

  private addExchange(definition: ExchangeDefinition): Exchange {
    const exchange = new Exchange(definition);
    exchange.applyPolicy(this.policies.definitionFor('exchange', exchange.name));
    this.exchanges.set(exchange.name, exchange);
    if (exchange.durable) {
      this.context.record(
        exchangeRecord(this.name, exchange.name),
        encodeExchange({ ...definition, vhost: this.name }),
      );
    }
    this.router.changed();
    return exchange;
  }

  /**
   * Validates an argument that names an alternate or dead letter exchange, and checks the user's permission to forward
   * messages to that exchange.
   */
  private checkOtherExchange(
    argument: string,
    args: FieldTable,
    kind: NamedKind,
    name: string,
    user: BrokerUser,
  ): void {
    const other = args.get(argument);
    if (other === undefined) return;
    const exchange = textOf(other);
    if (exchange === undefined) {
      const place = describeResource(kind, name, this.name);
      throw new AmqpError('PRECONDITION_FAILED', `invalid type '${other.type}' for arg '${argument}' in ${place}`);
    }
    this.checkRight(user, 'read', kind, name);
    this.checkRight(user, 'write', 'exchange', exchange);
  }

  /** Implements a passive `exchange.declare`. */
  checkExchange(given: string): void {
    const name = cleanName(given);
    checkNotDefault(name);
    this.exchange(name);
  }

  /**
   * Returns an exchange by name.
   * @throws AmqpError NOT_FOUND
   */
  exchange(name: string): Exchange {
    const exchange = this.exchanges.get(name);
    if (exchange === undefined) throw notFound(describeResource('exchange', name, this.name));
    return exchange;
  }

  deleteExchange(given: string, ifUnused: boolean, user: BrokerUser): void {
    const name = cleanName(given);
    checkNotDefault(name);
    if (name.startsWith('amq.')) {
      throw new AmqpError(
        'ACCESS_REFUSED',
        `deletion of system ${describeResource('exchange', name, this.name)} not allowed`,
      );
    }
    this.checkRight(user, 'configure', 'exchange', name);
    const exchange = this.exchanges.get(name);
    if (exchange === undefined) return;
    if (ifUnused && this.isInUse(exchange)) {
      throw new AmqpError('PRECONDITION_FAILED', `${describeResource('exchange', name, this.name)} in use`);
    }
    this.deleteUnused(this.removeExchange(exchange));
  }

  private isInUse(exchange: Exchange): boolean {
    return exchange.bindingCount > 0 || this.suspended.has(exchange);
  }

  /** Removes an exchange and its bindings. Returns the source exchanges that lost a binding. */
  private removeExchange(exchange: Exchange): Exchange[] {
    this.exchanges.delete(exchange.name);
    exchange.deleted = true;
    if (exchange.durable) this.context.record(exchangeRecord(this.name, exchange.name), null);
    for (const binding of [...exchange.outgoingBindings()]) this.removeBinding(binding);
    this.suspended.delete(({ source }) => source === exchange);
    const sources = [...exchange.bindings].map((binding) => this.removeBinding(binding));
    this.router.changed();
    return sources;
  }

  /**
   * Deletes the given exchanges if they are auto-delete and have no bindings left, cascading to their source exchanges.
   */
  private deleteUnused(exchanges: readonly Exchange[]): void {
    const work = [...exchanges];
    for (let exchange = work.pop(); exchange !== undefined; exchange = work.pop()) {
      if (exchange.deleted || !exchange.autoDelete || this.isInUse(exchange)) continue;
      for (const source of this.removeExchange(exchange)) work.push(source);
    }
  }

  // ---- Bindings ----

  bind(kind: NamedKind, terms: BindingTerms, user: BrokerUser): void {
    const { source: sourceName, destination: name } = this.checkBinding(kind, terms, user);
    const source = this.exchange(sourceName);
    const destination = this.destination(kind, name);
    if (destination === undefined) throw notFound(describeResource(kind, name, this.name));
    if (source.type === 'headers') HeaderMatch.check(terms.arguments);
    if (destination.kind === 'queue') (destination as AmqpQueue).checkAccess(user);
    const routingKey = shortString(terms.routingKey, 'a routing key');
    const { arguments: args } = terms;
    if (source.find(destination, routingKey, args) !== undefined) return;
    const count = this.bindingCount + this.suspended.size;
    this.context.limit('bindings', count, describeResource('exchange', sourceName, this.name));
    this.addBinding(new Binding(source, destination, routingKey, args));
  }

  /** Removes a binding. Does nothing if the binding does not exist. */
  unbind(kind: NamedKind, terms: BindingTerms, user: BrokerUser): void {
    const { source: sourceName, destination: name } = this.checkBinding(kind, terms, user);
    const source = this.exchanges.get(sourceName);
    const destination = this.destination(kind, name);
    const binding = destination && source?.find(destination, terms.routingKey, terms.arguments);
    if (binding === undefined) return;
    if (destination?.kind === 'queue') (destination as AmqpQueue).checkAccess(user);
    this.removeBinding(binding);
    this.router.changed();
    this.deleteUnused([binding.source]);
  }

  private checkBinding(
    kind: NamedKind,
    terms: BindingTerms,
    user: BrokerUser,
  ): { source: string; destination: string } {
    const source = cleanName(terms.source);
    const destination = cleanName(terms.destination);
    this.checkRight(user, 'write', kind, destination);
    if (kind === 'exchange') checkNotDefault(destination);
    checkNotDefault(source);
    this.checkRight(user, 'read', 'exchange', source);
    return { source, destination };
  }

  private destination(kind: NamedKind, name: string): Destination | undefined {
    return kind === 'queue' ? this.queues.get(name) : this.exchanges.get(name);
  }

  /** Adds a binding, and persists it if it is durable and has no record yet. */
  addBinding(binding: Binding): void {
    const { source, destination, routingKey, args, durable, record } = binding;
    source.add(binding);
    this.bindingCount++;
    this.router.changed();
    if (!durable || record !== undefined) return;
    binding.record = bindingRecord(this.context.nextBinding());
    const toExchange = destination.kind === 'exchange';
    const ends = { source: source.name, destination: destination.name, toExchange };
    this.context.record(binding.record, encodeBinding({ vhost: this.name, ...ends, routingKey, args }));
  }

  /** Removes a binding and returns its source exchange. The caller must notify the router. */
  private removeBinding(binding: Binding): Exchange {
    binding.source.remove(binding);
    this.bindingCount--;
    if (binding.record !== undefined) this.context.record(binding.record, null);
    return binding.source;
  }

  /** Keeps the bindings of a configured queue that is about to lose its AMQP name. */
  suspendBindings({ name, place, bindings }: AmqpQueue, code: number): void {
    if (bindings.size === 0) return;
    for (const { source, routingKey, args, durable } of bindings) {
      this.suspended.add({ code, source, destination: name, routingKey, args }, durable);
    }
    const text = 'the bindings of the queue route no messages until its AMQP name is in the configuration again';
    this.context.log.warn({ queue: place, code, bindings: bindings.size }, text);
  }

  /** Deletes the suspended bindings of a queue that was deleted. */
  deleteSuspended(code: number): void {
    this.deleteUnused(this.suspended.delete((binding) => binding.code === code).map(({ source }) => source));
  }

  // ---- Queues ----

  declareQueue(terms: QueueTerms, user: BrokerUser): AmqpQueue {
    const given = cleanName(terms.name);
    checkReserved('queue', given);
    const name = given === '' ? randomName(GENERATED_PREFIX, this.context.random) : given;
    const place = describeResource('queue', name, this.name);
    this.checkRight(user, 'configure', 'queue', name);
    const { exclusive, autoDelete, arguments: table } = terms;
    // An exclusive queue is deleted with its connection, so it cannot be durable.
    const durable = terms.durable && !exclusive;
    const existing = this.queues.get(name);
    if (existing !== undefined) {
      existing.checkSame({ durable, exclusive, autoDelete, args: table }, user);
      existing.touch();
      return existing;
    }
    const args = QueueArguments.read(table, place);
    if (args.type === 'quorum') checkQuorumQueue(terms, place, this.context.quorumRefusal);
    this.checkOtherExchange('x-dead-letter-exchange', table, 'queue', name, user);
    return this.addQueue({ name, durable, autoDelete, args, owner: exclusive ? user.connection : undefined });
  }

  /** Adds a queue that does not exist yet. */
  addQueue(properties: QueueProperties): AmqpQueue {
    this.context.limit('queues', this.queues.size, describeResource('queue', properties.name, this.name));
    const queue = AmqpQueue.create(this, properties);
    this.queues.set(queue.name, queue);
    return queue;
  }

  /**
   * Returns a queue by name.
   * @throws AmqpError NOT_FOUND, or RESOURCE_LOCKED if the queue is exclusive to another connection.
   */
  queue(name: string, user: BrokerUser): AmqpQueue {
    const queue = this.queues.get(name);
    if (queue === undefined) throw notFound(describeResource('queue', name, this.name));
    queue.checkAccess(user);
    return queue;
  }

  /** Deletes a queue and returns its number of ready messages. Returns 0 if the queue does not exist. */
  deleteQueue(
    given: string,
    options: { readonly ifUnused: boolean; readonly ifEmpty: boolean },
    user: BrokerUser,
  ): number {
    const name = cleanName(given);
    this.checkRight(user, 'configure', 'queue', name);
    const queue = this.queues.get(name);
    if (queue === undefined) return 0;
    queue.checkAccess(user);
    const place = describeResource('queue', name, this.name);
    if (options.ifUnused && queue.consumerCount > 0) throw new AmqpError('PRECONDITION_FAILED', `${place} in use`);
    if (options.ifEmpty && isDeadLettering(queue))
      throw new AmqpError('PRECONDITION_FAILED', `${place} not empty: it is still dead-lettering, so try again later`);
    if (options.ifEmpty && queue.messageCount > 0) throw new AmqpError('PRECONDITION_FAILED', `${place} not empty`);
    if (queue.configured) {
      throw new AmqpError('ACCESS_REFUSED', `${place} is declared in the configuration of the dispatcher`);
    }
    const { messageCount } = queue;
    this.removeQueue(queue);
    return messageCount;
  }

  /** Removes a queue and its bindings, without checking permissions. */
  removeQueue(queue: AmqpQueue, reason?: string): void {
    if (this.queues.get(queue.name) !== queue) return;
    this.queues.delete(queue.name);
    const sources = [...queue.bindings].map((binding) => this.removeBinding(binding));
    queue.close(reason);
    if (sources.length === 0) return;
    this.router.changed();
    this.deleteUnused(sources);
  }

  // ---- Policies ----

  /**
   * Adds or replaces a policy, which takes effect immediately.
   * @throws AmqpError
   */
  setPolicy(terms: PolicyTerms): void {
    const policy = new Policy({ ...terms, name: cleanName(terms.name) });
    const before = this.policies.find(policy.name, policy.byOperator);
    if (before === undefined) this.context.limit('policies', this.policies.size, `policy '${policy.name}'`);
    this.context.record(
      policyRecord(this.name, policy),
      encodePolicy({ ...terms, name: policy.name, vhost: this.name }),
    );
    this.policies.put(policy);
    this.policiesChanged(before === undefined ? [policy] : [before, policy]);
  }

  /** Deletes a policy, and returns whether the policy existed. */
  deletePolicy(name: string, byOperator: boolean): boolean {
    const policy = this.policies.find(name, byOperator);
    if (policy === undefined) return false;
    this.policies.remove(policy);
    this.context.record(policyRecord(this.name, policy), null);
    this.policiesChanged([policy]);
    return true;
  }

  private policiesChanged(changed: readonly Policy[]): void {
    for (const queue of this.queues.values()) {
      if (changed.some((policy) => policy.appliesTo(queue.args.type, queue.name))) queue.applyPolicies();
    }
    this.applyToExchanges();
  }

  applyToExchanges(): void {
    for (const exchange of this.exchanges.values()) {
      exchange.applyPolicy(this.policies.definitionFor('exchange', exchange.name));
    }
    this.router.changed();
  }

  // ---- Deleting the virtual host ----

  /** @throws AmqpError ACCESS_REFUSED if the virtual host contains a queue defined in the configuration. */
  checkRemovable(): void {
    for (const { configured, place } of this.queues.values()) {
      if (configured) throw new AmqpError('ACCESS_REFUSED', `${place} is declared in the configuration`);
    }
  }

  /** Deletes all queues, exchanges and policies, including their stored records. */
  clear(): void {
    for (const queue of [...this.queues.values()])
      this.removeQueue(queue, 'the queue was deleted with its virtual host');
    for (const exchange of [...this.exchanges.values()]) this.removeExchange(exchange);
    for (const policy of [...this.policies]) this.context.record(policyRecord(this.name, policy), null);
  }

  // ---- Permissions ----

  checkRight(user: BrokerUser, right: VirtualHostRight, kind: NamedKind, name: string): void {
    checkRight(user, this.name, right, [kind, name]);
  }
}

/** RabbitMQ words this error differently for names that are Erlang atoms, and clients match the text for these names. */
function unknownType(type: string): AmqpError {
  const kind = type === 'none' || type === 'invalid' ? 'invalid' : 'unknown';
  return new AmqpError('PRECONDITION_FAILED', `${kind} exchange type '${type}'`);
}

/** @throws AmqpError PRECONDITION_FAILED */
function checkQuorumQueue(terms: QueueTerms, place: string, refusal: string | undefined): void {
  const unsupported = [
    ['server-named', cleanName(terms.name) === ''],
    ['auto-delete', terms.autoDelete],
    ['exclusive-owner', terms.exclusive],
    ['non-durable', !terms.durable],
  ] as const;
  const [property] = unsupported.find(([, isSet]) => isSet) ?? [];
  if (property !== undefined) throw new AmqpError('PRECONDITION_FAILED', `invalid property '${property}' for ${place}`);
  if (refusal !== undefined) throw new AmqpError('PRECONDITION_FAILED', `${refusal}; cannot declare ${place}`);
}

function notFound(place: string): AmqpError {
  return new AmqpError('NOT_FOUND', `no ${place}`);
}

function checkNotDefault(exchange: string): void {
  if (exchange === '') throw new AmqpError('ACCESS_REFUSED', 'operation not permitted on the default exchange');
}

function checkSameExchange(current: Exchange, given: ExchangeDefinition, place: string): void {
  const fields = [
    ['type', current.type, given.type],
    ['durable', current.durable, given.durable],
    ['auto_delete', current.autoDelete, given.autoDelete],
    ['internal', current.internal, given.internal],
  ] as const;
  for (const [field, now, requested] of fields) {
    if (now !== requested) throw inequivalent(field, `'${now}'`, `'${requested}'`, place);
  }
  checkSameArgument(ALTERNATE, current.args.get(ALTERNATE), given.args.get(ALTERNATE), place);
}
