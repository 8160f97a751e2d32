import type { Actor } from '../../access/role.js';
import { fitsShortString } from '../codec/text.js';
import type { DefinitionEntry } from './definitions/import.js';
import { type BrokerUser, checkRight, cleanName, type NamedKind, PermissionError } from './names.js';
import type { VirtualHostRight } from './ports.js';
import type { VirtualHost } from './virtual-host.js';

/** The argument with which a queue or an exchange forwards messages to an exchange. */
const FORWARDS_BY = { queue: 'x-dead-letter-exchange', exchange: 'alternate-exchange' } as const;

/**
 * Applies the `amqp` permissions of an operator's role to admin actions and management API requests. Every check throws
 * a PermissionError.
 */
export class OperatorAccess {
  constructor(private readonly actor: Actor) {}

  /** Returns the operator as a user of a virtual host, which need not exist. */
  enter(vhost: string): BrokerUser {
    const { name, role } = this.actor;
    if (!role.mayEnter(vhost)) throw new PermissionError(`access to vhost '${vhost}' refused for user '${name}'`);
    return { name, connection: undefined, allows: (right, resource) => role.allowsIn(vhost, right, resource) };
  }

  check(vhost: string, right: VirtualHostRight, kind: NamedKind, name: string): void {
    checkRight(this.enter(vhost), vhost, right, [kind, name]);
  }

  /** Deleting a virtual host requires the permission to delete each of its queues and exchanges. */
  checkDeletion({ name: vhost, queues, exchanges }: VirtualHost): void {
    for (const name of queues.keys()) this.check(vhost, 'configure', 'queue', name);
    for (const name of exchanges.keys()) if (!isBuiltIn(name)) this.check(vhost, 'configure', 'exchange', name);
  }

  /**
   * Checks one entry of imported definitions per iteration. Malformed entries pass, because the import skips them.
   * @param fallback Virtual host of the entries that name none.
   */
  *checkDefinitions(list: (kind: string) => readonly DefinitionEntry[], fallback: string): Generator<undefined> {
    for (const { name } of list('vhosts')) if (isName(name)) this.enter(cleanName(name));
    const policies = [
      ...list('policies'),
      ...list('parameters').filter((each) => each.component === 'operator_policy'),
    ];
    const checks: readonly [readonly DefinitionEntry[], (vhost: string, entry: DefinitionEntry) => void][] = [
      [policies, () => this.checkUnfiltered('import policies')],
      [list('exchanges'), (vhost, entry) => this.checkDeclaration(vhost, 'exchange', entry)],
      [list('queues'), (vhost, entry) => this.checkDeclaration(vhost, 'queue', entry)],
      [list('bindings'), (vhost, entry) => this.checkBinding(vhost, entry)],
    ];
    for (const [entries, check] of checks) {
      for (const entry of entries) {
        const { vhost = fallback } = entry;
        if (typeof vhost !== 'string') continue;
        this.enter(vhost);
        check(vhost, entry);
        yield;
      }
    }
  }

  private checkUnfiltered(what: string): void {
    const { role } = this.actor;
    if (role.adminFilter !== '') throw new PermissionError(`the role "${role.name}" has a filter and may not ${what}`);
  }

  private checkDeclaration(vhost: string, kind: NamedKind, entry: DefinitionEntry): void {
    if (!isName(entry.name) || (kind === 'exchange' && isBuiltIn(entry.name))) return;
    const name = cleanName(entry.name) || 'amq.gen-';
    this.check(vhost, 'configure', kind, name);
    const exchange = (entry.arguments as DefinitionEntry | null | undefined)?.[FORWARDS_BY[kind]];
    if (exchange === undefined) return;
    this.check(vhost, 'read', kind, name);
    this.check(vhost, 'write', 'exchange', String(exchange));
  }

  private checkBinding(vhost: string, { source, destination, destination_type: type }: DefinitionEntry): void {
    if (!isName(source) || !isName(destination)) return;
    this.check(vhost, 'write', type === 'exchange' ? 'exchange' : 'queue', cleanName(destination));
    this.check(vhost, 'read', 'exchange', cleanName(source));
  }
}

function isBuiltIn(exchange: string): boolean {
  return exchange === '' || exchange.startsWith('amq.');
}

/** Whether a value is a valid queue, exchange or virtual host name. */
function isName(value: unknown): value is string {
  return typeof value === 'string' && value.isWellFormed() && fitsShortString(value.replace(/[\r\n]/g, ''));
}
