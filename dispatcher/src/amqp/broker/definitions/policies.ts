import { AmqpError } from '../../codec/reply.js';
import { EMPTY_TABLE, type FieldTable, type FieldValue } from '../../codec/table.js';
import { argumentError, overrides, type QueueType } from '../queues/queue-arguments.js';
import { ALTERNATE } from '../routing/exchange.js';
import { NamePattern } from './name-pattern.js';

/** The kind of object to which a policy can apply. */
export type PolicyTarget = QueueType | 'exchange';

/** Supported `apply-to` values of a policy, as in RabbitMQ 3.12 and later. */
const targets: Readonly<Record<string, readonly PolicyTarget[]>> = {
  all: ['classic', 'quorum', 'exchange'],
  queues: ['classic', 'quorum'],
  classic_queues: ['classic'],
  quorum_queues: ['quorum'],
  exchanges: ['exchange'],
};

/** Policy keys that apply to queues. Each key is the name of a queue argument without the `x-` prefix. */
const forQueues: ReadonlySet<string> = new Set([
  'expires',
  'message-ttl',
  'max-length',
  'max-length-bytes',
  'overflow',
  'dead-letter-exchange',
  'dead-letter-routing-key',
  'dead-letter-strategy',
  'delivery-limit',
  'queue-mode',
  'queue-version',
]);

export interface PolicyTerms {
  readonly name: string;
  /** Whether this is an operator policy. If a user policy also matches, the lower of the two limits applies. */
  readonly byOperator: boolean;
  /** Regular expression matched against queue and exchange names. */
  readonly pattern: string;
  /** Kind of object that the policy applies to: all, queues, classic_queues, quorum_queues or exchanges. */
  readonly applyTo: string;
  /** If several policies match a name, the policy with the highest priority applies. */
  readonly priority: number;
  readonly definition: FieldTable;
}

/** A policy, which sets arguments on all queues and exchanges whose names match its pattern. */
export class Policy implements PolicyTerms {
  readonly name: string;
  readonly byOperator: boolean;
  readonly pattern: string;
  readonly applyTo: string;
  readonly priority: number;
  readonly definition: FieldTable;
  private readonly names: NamePattern;
  private readonly kinds: readonly PolicyTarget[];

  /** @throws AmqpError PRECONDITION_FAILED */
  constructor(terms: PolicyTerms) {
    const { name, byOperator, pattern, applyTo, priority, definition } = terms;
    this.name = name;
    this.byOperator = byOperator;
    this.pattern = pattern;
    this.applyTo = applyTo;
    this.priority = priority;
    this.definition = definition;
    const kinds = Object.hasOwn(targets, applyTo) ? targets[applyTo] : undefined;
    if (kinds === undefined) throw invalid(name, `unsupported apply-to value ${JSON.stringify(applyTo)}`);
    this.kinds = kinds;
    this.names = new NamePattern(pattern);
    if (definition.size === 0) throw invalid(name, 'the definition is empty');
    for (const [key, value] of definition) {
      const fault = policyKeyError(key, value);
      if (fault !== undefined) throw invalid(name, `${key} ${fault}`);
    }
  }

  appliesTo(kind: PolicyTarget, name: string): boolean {
    return this.kinds.includes(kind) && this.names.matches(name);
  }
}

function invalid(name: string, text: string): AmqpError {
  return new AmqpError('PRECONDITION_FAILED', `invalid policy ${JSON.stringify(name)}: ${text}`);
}

/** Validates one key of a policy definition. Returns an error message, or undefined if the key and value are valid. */
export function policyKeyError(key: string, value: FieldValue): string | undefined {
  if (key === ALTERNATE) return value.type === 'S' ? undefined : 'must be an exchange name';
  if (!forQueues.has(key)) return 'is not supported';
  const fault = argumentError(`x-${key}`, value);
  return fault === undefined ? undefined : `is not valid: ${fault}`;
}

/** The policies of a virtual host. */
export class Policies {
  /** User policies, sorted by descending priority. */
  private users: readonly Policy[] = [];
  private operators: readonly Policy[] = [];

  get size(): number {
    return this.users.length + this.operators.length;
  }

  *[Symbol.iterator](): Generator<Policy> {
    yield* this.users;
    yield* this.operators;
  }

  find(name: string, byOperator: boolean): Policy | undefined {
    return this.of(byOperator).find((policy) => policy.name === name);
  }

  private of(byOperator: boolean): readonly Policy[] {
    return byOperator ? this.operators : this.users;
  }

  /** Adds a policy, replacing any policy with the same name. */
  put(policy: Policy): void {
    const policies = [...this.without(policy.name, policy.byOperator), policy];
    // Break ties by name, so that the result does not depend on declaration order.
    policies.sort((a, b) => b.priority - a.priority || (a.name < b.name ? -1 : 1));
    this.set(policy.byOperator, policies);
  }

  remove({ name, byOperator }: Policy): void {
    this.set(byOperator, this.without(name, byOperator));
  }

  private without(name: string, byOperator: boolean): readonly Policy[] {
    return this.of(byOperator).filter((policy) => policy.name !== name);
  }

  private set(byOperator: boolean, policies: readonly Policy[]): void {
    if (byOperator) this.operators = policies;
    else this.users = policies;
  }

  /** Returns the highest-priority policy that matches a name. */
  policyFor(kind: PolicyTarget, name: string, byOperator = false): Policy | undefined {
    return this.of(byOperator).find((policy) => policy.appliesTo(kind, name));
  }

  /** Returns the effective policy definition for a name, merged from the matching user policy and operator policy. */
  definitionFor(kind: PolicyTarget, name: string): FieldTable {
    if (this.size === 0) return EMPTY_TABLE;
    const user = this.policyFor(kind, name)?.definition;
    const operator = this.policyFor(kind, name, true)?.definition;
    if (user === undefined || operator === undefined) return user ?? operator ?? EMPTY_TABLE;
    const merged = new Map(user);
    for (const [key, value] of operator) {
      const own = user.get(key);
      if (own === undefined || overrides(`x-${key}`, value, own)) merged.set(key, value);
    }
    return merged;
  }
}
