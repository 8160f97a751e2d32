import { EMPTY_TABLE, type FieldTable, textOf } from '../../codec/table.js';
import { tableText } from '../format/table-text.js';
import { HeaderMatch } from './header-match.js';
import { TopicIndex } from './topic-index.js';

export const ALTERNATE = 'alternate-exchange';
export const exchangeTypes = ['direct', 'fanout', 'topic', 'headers'] as const;
export type ExchangeType = (typeof exchangeTypes)[number];

/** Maximum number of bindings per destination that are searched linearly. More bindings get an index. */
const MAX_COMPARED = 16;

/** A queue as a binding destination. */
export interface QueueDestination {
  readonly kind: 'queue';
  readonly name: string;
  readonly durable: boolean;
  /** Bindings whose destination is this queue. */
  readonly bindings: Set<Binding>;
}

export type Destination = QueueDestination | Exchange;

/** A binding, which routes messages from an exchange to a queue or another exchange. */
export class Binding {
  /** Key of the binding's record in the store, if the binding is persisted. */
  record: string | undefined = undefined;

  constructor(
    readonly source: Exchange,
    readonly destination: Destination,
    readonly routingKey: string,
    readonly args: FieldTable,
  ) {}

  /** Whether the binding survives a restart, which requires a durable source and destination. */
  get durable(): boolean {
    return this.source.durable && this.destination.durable;
  }
}

/** Finds the bindings that match a message. A binding may be reported more than once. */
interface BindingIndex {
  add(binding: Binding): void;
  remove(binding: Binding): void;
  match(routingKey: string, headers: FieldTable, found: (binding: Binding) => void): void;
}

class FanoutIndex implements BindingIndex {
  private readonly bindings = new Set<Binding>();

  add(binding: Binding): void {
    this.bindings.add(binding);
  }

  remove(binding: Binding): void {
    this.bindings.delete(binding);
  }

  match(_routingKey: string, _headers: FieldTable, found: (binding: Binding) => void): void {
    for (const binding of this.bindings) found(binding);
  }
}

class DirectIndex implements BindingIndex {
  /** A key with one binding, which is the usual case, maps to that binding and needs no Set. */
  private readonly byKey = new Map<string, Binding | Set<Binding>>();

  add(binding: Binding): void {
    const { routingKey } = binding;
    const known = this.byKey.get(routingKey);
    if (known instanceof Set) known.add(binding);
    else this.byKey.set(routingKey, known === undefined ? binding : new Set([known, binding]));
  }

  remove(binding: Binding): void {
    const known = this.byKey.get(binding.routingKey);
    const isLast = known instanceof Set ? known.delete(binding) && known.size === 0 : known === binding;
    if (isLast) this.byKey.delete(binding.routingKey);
  }

  match(routingKey: string, _headers: FieldTable, found: (binding: Binding) => void): void {
    const known = this.byKey.get(routingKey);
    if (known instanceof Set) for (const binding of known) found(binding);
    else if (known !== undefined) found(known);
  }
}

class PatternIndex implements BindingIndex {
  private readonly topics = new TopicIndex<Binding>();

  add(binding: Binding): void {
    this.topics.add(binding.routingKey, binding);
  }

  remove(binding: Binding): void {
    this.topics.remove(binding.routingKey, binding);
  }

  match(routingKey: string, _headers: FieldTable, found: (binding: Binding) => void): void {
    this.topics.match(routingKey, found);
  }
}

class HeadersIndex implements BindingIndex {
  private readonly matches = new Map<Binding, HeaderMatch>();

  add(binding: Binding): void {
    this.matches.set(binding, new HeaderMatch(binding.args));
  }

  remove(binding: Binding): void {
    this.matches.delete(binding);
  }

  match(_routingKey: string, headers: FieldTable, found: (binding: Binding) => void): void {
    for (const [binding, match] of this.matches) if (match.matches(headers)) found(binding);
  }
}

const indexes: Readonly<Record<ExchangeType, new () => BindingIndex>> = {
  direct: DirectIndex,
  fanout: FanoutIndex,
  topic: PatternIndex,
  headers: HeadersIndex,
};

export interface ExchangeDefinition {
  readonly name: string;
  readonly type: ExchangeType;
  readonly durable: boolean;
  readonly autoDelete: boolean;
  readonly internal: boolean;
  readonly args: FieldTable;
}

/** An AMQP exchange with its bindings. */
export class Exchange implements ExchangeDefinition {
  readonly kind = 'exchange';
  readonly name: string;
  readonly type: ExchangeType;
  readonly durable: boolean;
  readonly autoDelete: boolean;
  readonly internal: boolean;
  readonly args: FieldTable;
  /** Name of the alternate exchange, which receives messages that match no binding. */
  alternate: string | undefined = undefined;
  /** Bindings whose destination is this exchange. */
  readonly bindings = new Set<Binding>();
  /** Bindings whose source is this exchange. */
  private readonly outgoing = new Set<Binding>();
  /**
   * Index of the outgoing bindings by destination, routing key and arguments. The index takes 250 bytes per binding, so
   * it is built only when a destination has too many bindings for a linear search.
   */
  private byTerms: Map<string, Binding> | undefined = undefined;
  private readonly index: BindingIndex;
  deleted = false;

  constructor({ name, type, durable, autoDelete, internal, args }: ExchangeDefinition) {
    this.name = name;
    this.type = type;
    this.durable = durable;
    this.autoDelete = autoDelete;
    this.internal = internal;
    this.args = args;
    this.applyPolicy(EMPTY_TABLE);
    this.index = new indexes[type]();
  }

  /** Applies a policy definition. The exchange's own arguments take precedence. */
  applyPolicy(policy: FieldTable): void {
    this.alternate = textOf(this.args.get(ALTERNATE) ?? policy.get(ALTERNATE));
  }

  get bindingCount(): number {
    return this.outgoing.size;
  }

  outgoingBindings(): Iterable<Binding> {
    return this.outgoing.values();
  }

  /** Returns the binding with exactly this destination, routing key and arguments. */
  find(destination: Destination, routingKey: string, args: FieldTable): Binding | undefined {
    if (destination.bindings.size > MAX_COMPARED) {
      this.byTerms ??= new Map(Array.from(this.outgoing, (binding) => [termsOf(binding), binding]));
      return this.byTerms.get(termsOf({ destination, routingKey, args }));
    }
    for (const binding of destination.bindings) {
      if (binding.source !== this || binding.routingKey !== routingKey) continue;
      if (tableText(binding.args) === tableText(args)) return binding;
    }
    return undefined;
  }

  /** Adds a binding to this exchange and to its destination. */
  add(binding: Binding): void {
    this.outgoing.add(binding);
    this.byTerms?.set(termsOf(binding), binding);
    binding.destination.bindings.add(binding);
    this.index.add(binding);
  }

  /** Removes a binding from this exchange and from its destination. */
  remove(binding: Binding): void {
    if (!this.outgoing.delete(binding)) return;
    this.byTerms?.delete(termsOf(binding));
    binding.destination.bindings.delete(binding);
    this.index.remove(binding);
  }

  /** Calls `found` for each binding that matches a message, possibly more than once per binding. */
  match(routingKey: string, headers: FieldTable, found: (binding: Binding) => void): void {
    this.index.match(routingKey, headers, found);
  }
}

function termsOf({ destination, routingKey, args }: Pick<Binding, 'destination' | 'routingKey' | 'args'>): string {
  const { kind, name } = destination;
  return `${kind} ${name.length} ${name} ${routingKey.length} ${routingKey} ${tableText(args)}`;
}
