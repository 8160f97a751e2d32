import { writeJson } from '@trunkline/proto/internal';
import { isObject } from '../../../options/json.js';
import { AmqpError } from '../../codec/reply.js';
import type { FieldTable } from '../../codec/table.js';
import type { Broker } from '../broker.js';
import { plainTable, tableOf } from '../format/plain-table.js';
import { OPERATOR, randomName } from '../names.js';
import type { OperatorAccess } from '../operator-access.js';
import type { VirtualHost } from '../virtual-host.js';
import { type PolicyTerms, policyKeyError } from './policies.js';
import { atOnce, DefinitionsReader, type Pace } from './reader.js';
import { IMPORT_RECORD } from './records.js';

/** Result of importing a definitions file. */
export interface DefinitionsReport {
  /** Number of imported definitions per kind, including definitions that already existed. */
  readonly taken: Readonly<Record<'vhosts' | 'exchanges' | 'queues' | 'bindings' | 'policies', number>>;
  /** Human-readable descriptions of the skipped definitions, each with its reason. */
  readonly left: readonly string[];
  /** Set if a virtual host, exchange, queue or binding was skipped, so that messages would be routed differently. */
  readonly incomplete?: true;
}

export type DefinitionEntry = Readonly<Record<string, unknown>>;

/** Maximum number of skipped definitions listed in a report. Additional definitions are only counted. */
const MAX_REPORTED_SKIPS = 1000;
/** Global parameters that every RabbitMQ cluster exports. They are skipped without being reported. */
const OWN_PARAMETERS: readonly unknown[] = ['cluster_name', 'internal_cluster_id', 'cluster_tags'];

/** Imports definitions exported by RabbitMQ: virtual hosts, policies, exchanges, queues and bindings. */
export class DefinitionsImport {
  private readonly taken = { vhosts: 0, exchanges: 0, queues: 0, bindings: 0, policies: 0 };
  private readonly left: string[] = [];
  private leftOut = 0;
  private incomplete = false;

  constructor(
    private readonly broker: Broker,
    /** Virtual host for entries that name none, as in the export of a single virtual host. */
    private readonly vhost = '/',
    private readonly pace: Pace = atOnce,
  ) {}

  /**
   * Imports all supported definitions. An identical existing definition counts as imported, and a conflicting existing
   * definition is left unchanged. The input is stored first, so an interrupted import resumes after a restart.
   * @param given The definitions, as an object or JSON text.
   * @param access If given, nothing is imported unless the operator has the permissions for every entry.
   * @throws AmqpError PRECONDITION_FAILED if the input is malformed, ACCESS_REFUSED, or RESOURCE_ERROR if the store
   * rejects writes.
   */
  async run(given: unknown, access?: OperatorAccess): Promise<DefinitionsReport> {
    const { broker, vhost } = this;
    const definitions = await this.read(given);
    const steps = this.steps(definitions);
    if (access !== undefined) await this.pace(access.checkDefinitions((kind) => entriesOf(definitions, kind), vhost));
    const text = typeof given === 'string' ? given : writeJson(given)!;
    const record = IMPORT_RECORD + randomName('', broker.random);
    broker.record(record, new TextEncoder().encode(`${JSON.stringify(vhost)}\n${text}`));
    try {
      await this.pace(steps);
    } finally {
      broker.record(record, null);
    }
    await broker.stored();
    return this.report();
  }

  /**
   * Imports the definitions from the configuration synchronously. The input is not stored, because it is applied at
   * every startup.
   */
  runSync(definitions: unknown): DefinitionsReport {
    if (!isObject(definitions)) throw noDefinitions();
    for (const _ of this.steps(definitions));
    return this.report();
  }

  /** Resumes an import that was interrupted by a shutdown or crash. */
  static resume(broker: Broker, key: string, record: Uint8Array): void {
    const [vhost = '', ...lines] = new TextDecoder().decode(record).split('\n');
    try {
      const taking = new DefinitionsImport(broker, JSON.parse(vhost) as string);
      const { taken } = taking.runSync(JSON.parse(lines.join('\n')));
      broker.log.info({ taken }, 'interrupted definitions import completed');
    } catch (error) {
      broker.log.error(
        { failure: 'definition', error: String(error) },
        'interrupted definitions import could not be resumed',
      );
    }
    broker.record(key, null);
  }

  private async read(given: unknown): Promise<DefinitionEntry> {
    if (typeof given !== 'string') {
      if (isObject(given)) return given;
      throw noDefinitions();
    }
    const reader = new DefinitionsReader(given);
    await this.pace(reader.read());
    return reader.result;
  }

  private report(): DefinitionsReport {
    if (this.leftOut > 0) this.left.push(`and ${this.leftOut} more`);
    return { taken: this.taken, left: this.left, ...(this.incomplete && { incomplete: true }) };
  }

  /**
   * Returns a generator that imports one entry per iteration.
   * @throws AmqpError PRECONDITION_FAILED for malformed input, before anything is imported.
   */
  private steps(definitions: DefinitionEntry): Generator<undefined> {
    const list = (kind: string) => entriesOf(definitions, kind);
    const parameters = list('parameters');
    const isOperatorPolicy = ({ component }: DefinitionEntry) => component === 'operator_policy';
    return this.each([
      [list('vhosts'), (entry) => this.virtualHost(entry)],
      [list('policies'), (entry) => this.policy(entry, entry, false)],
      [parameters.filter(isOperatorPolicy), (entry) => this.policy(entry, entry.value, true)],
      [list('exchanges'), (entry) => this.exchange(entry)],
      [list('queues'), (entry) => this.queue(entry)],
      [list('bindings'), (entry) => this.binding(entry)],
      [
        list('users'),
        ({ name }) =>
          this.reportSkipped(
            `user ${shown(name)}: users are defined in the "access" section of the configuration, which "trunkline definitions FILE --access" prints`,
          ),
      ],
      [list('permissions'), (entry) => this.permission(entry)],
      [
        list('topic_permissions'),
        ({ user }) => this.reportSkipped(`topic permission of ${shown(user)}: topic permissions are not supported`),
      ],
      [
        parameters.filter((entry) => !isOperatorPolicy(entry)),
        ({ component, name }) =>
          this.reportSkipped(`parameter ${shown(name)}: the component ${String(component)} is not supported`),
      ],
      [
        list('global_parameters').filter(({ name }) => !OWN_PARAMETERS.includes(name)),
        ({ name }) => this.reportSkipped(`global parameter ${shown(name)}: global parameters are not supported`),
      ],
    ]);
  }

  private *each(
    lists: readonly (readonly [entries: readonly DefinitionEntry[], take: (entry: DefinitionEntry) => void])[],
  ): Generator<undefined> {
    for (const [entries, take] of lists) {
      for (const entry of entries) {
        take(entry);
        yield;
      }
    }
  }

  private virtualHost({ name }: DefinitionEntry): void {
    this.try('vhosts', `virtual host ${shown(name)}`, () => this.broker.addVhost(textOf(name, 'name')));
  }

  private policy(entry: DefinitionEntry, value: unknown, byOperator: boolean): void {
    const { name } = entry;
    const what = `${byOperator ? 'operator policy' : 'policy'} ${shown(name)}`;
    this.try('policies', what, () => {
      const terms = policyOf(textOf(name, 'name'), value, byOperator);
      const definition = new Map(terms.definition);
      const wrong: string[] = [];
      for (const [key, field] of terms.definition) {
        const fault = policyKeyError(key, field);
        if (fault === undefined) continue;
        definition.delete(key);
        wrong.push(`${key} ${fault}`);
      }
      // Import the supported keys of the policy, and skip the policy only if none remain.
      if (definition.size === 0 && wrong.length > 0) throw new AmqpError('PRECONDITION_FAILED', wrong.join(', '));
      this.host(entry).setPolicy({ ...terms, definition });
      if (wrong.length > 0) this.reportSkipped(`${what}, partially imported: ${wrong.join(', ')}`);
    });
  }

  private exchange(entry: DefinitionEntry): void {
    const { name } = entry;
    // Every virtual host already has the default exchange and the `amq.` exchanges.
    if (name === '' || (typeof name === 'string' && name.startsWith('amq.'))) return;
    this.try('exchanges', `exchange ${shown(name)}`, () =>
      this.host(entry).declareExchange(
        {
          name: textOf(name, 'name'),
          type: textOf(entry.type, 'type'),
          durable: entry.durable !== false,
          autoDelete: entry.auto_delete === true,
          internal: entry.internal === true,
          arguments: argumentsOf(entry),
        },
        OPERATOR,
      ),
    );
  }

  private queue(entry: DefinitionEntry): void {
    this.try('queues', `queue ${shown(entry.name)}`, () =>
      this.host(entry).declareQueue(
        {
          name: textOf(entry.name, 'name'),
          durable: entry.durable !== false,
          exclusive: false,
          autoDelete: entry.auto_delete === true,
          arguments: argumentsOf(entry),
        },
        OPERATOR,
      ),
    );
  }

  private binding(entry: DefinitionEntry): void {
    const { source, destination } = entry;
    this.try('bindings', `binding from ${shown(source)} to ${shown(destination)}`, () =>
      this.host(entry).bind(
        entry.destination_type === 'exchange' ? 'exchange' : 'queue',
        {
          source: textOf(source, 'source'),
          destination: textOf(destination, 'destination'),
          routingKey: textOf(entry.routing_key ?? '', 'routing_key'),
          arguments: argumentsOf(entry),
        },
        OPERATOR,
      ),
    );
  }

  /** Reports a RabbitMQ permission as skipped, with the equivalent role configuration. */
  private permission({ user, vhost = this.vhost, configure, write, read }: DefinitionEntry): void {
    const role = writeJson({ amqp: { [String(vhost)]: { configure, write, read } } })!;
    this.reportSkipped(
      `permission of ${shown(user)}: add ${role.slice(1, -1)} to the user's role in the "access" section of the configuration`,
    );
  }

  private host({ vhost = this.vhost }: DefinitionEntry): VirtualHost {
    const host = this.broker.vhosts.get(textOf(vhost, 'vhost'));
    if (host === undefined) throw new AmqpError('NOT_FOUND', `no vhost '${vhost}'`);
    return host;
  }

  private try(kind: keyof DefinitionsReport['taken'], what: string, take: () => unknown): void {
    try {
      take();
      this.taken[kind]++;
    } catch (error) {
      if (!(error instanceof AmqpError)) throw error;
      this.incomplete ||= kind !== 'policies';
      this.reportSkipped(`${what}: ${error.text}`);
    }
  }

  private reportSkipped(line: string): void {
    if (this.left.length < MAX_REPORTED_SKIPS) this.left.push(line);
    else this.leftOut++;
  }
}

function noDefinitions(): AmqpError {
  return new AmqpError('PRECONDITION_FAILED', 'the definitions must be a JSON object');
}

function entriesOf(definitions: DefinitionEntry, kind: string): readonly DefinitionEntry[] {
  const list = definitions[kind] ?? [];
  if (Array.isArray(list) && list.every(isObject)) return list;
  throw new AmqpError('PRECONDITION_FAILED', `"${kind}" must be a list of objects`);
}

function shown(name: unknown): string {
  return JSON.stringify(name) ?? 'without a name';
}

function textOf(value: unknown, field: string): string {
  if (typeof value === 'string') return value;
  throw new AmqpError('PRECONDITION_FAILED', `"${field}" must be a string`);
}

function argumentsOf({ arguments: args = {} }: DefinitionEntry): FieldTable {
  return objectOf(args, 'arguments');
}

function objectOf(value: unknown, field: string): FieldTable {
  if (isObject(value)) return tableOf(value);
  // PHP encodes an empty object as an empty list.
  if (Array.isArray(value) && value.length === 0) return tableOf({});
  throw new AmqpError('PRECONDITION_FAILED', `"${field}" must be an object`);
}

/**
 * Parses a policy in RabbitMQ's JSON format.
 * @throws AmqpError PRECONDITION_FAILED
 */
export function policyOf(name: string, value: unknown, byOperator: boolean): PolicyTerms {
  if (!isObject(value)) throw new AmqpError('PRECONDITION_FAILED', 'a policy must be an object');
  const { pattern, definition, priority = 0, 'apply-to': applyTo = 'all' } = value;
  if (!Number.isSafeInteger(priority)) throw new AmqpError('PRECONDITION_FAILED', '"priority" must be an integer');
  return {
    name,
    byOperator,
    pattern: textOf(pattern, 'pattern'),
    applyTo: textOf(applyTo, 'apply-to'),
    priority: priority as number,
    definition: objectOf(definition, 'definition'),
  };
}

/** Converts a policy to RabbitMQ's JSON format. */
export function plainPolicy({ pattern, applyTo, priority, definition }: PolicyTerms): object {
  return { pattern, 'apply-to': applyTo, definition: plainTable(definition), priority };
}
