import { printable } from '@trunkline/proto/internal';
import { shortened } from '../../../params/rule.js';
import type { FieldTable } from '../../codec/table.js';
import { ALTERNATE } from '../routing/exchange.js';
import type { VirtualHost } from '../virtual-host.js';
import { isQueueArgument } from './queue-arguments.js';

/**
 * Maximum number of unknown arguments that are logged for one queue. Clients can invent any number of them.
 * @limit Unknown arguments of a configured queue | {count} | Further ones cause no warning.
 */
const MAX_UNKNOWN = 16;

const option = (name: string) => `use the queue's option "${name}" instead`;
const remedies: ReadonlyMap<string, string> = new Map([
  ['x-dead-letter-exchange', option('deadLetter')],
  ['x-dead-letter-routing-key', option('deadLetter')],
  ['x-dead-letter-strategy', option('deadLetter')],
  ['x-delivery-limit', option('maxDeliveries')],
  ['x-message-ttl', option('messageTtl')],
  ['x-max-length', option('maxMessages')],
  ['x-max-length-bytes', option('maxBytes')],
  ['x-max-age', option('maxAge')],
  ['x-overflow', option('full')],
  ['x-consumer-timeout', option('ackTimeout')],
  ['x-queue-mode', option('storage')],
  ['x-queue-type', 'to replicate the queue, list several nodes in "cluster.home"'],
]);

/** Warns once of each AMQP setting that a configured queue ignores. */
export class IgnoredSettings {
  private readonly logged = new Set<string>();
  private unknown = 0;

  constructor(
    private readonly host: VirtualHost,
    private readonly queue: string,
  ) {}

  checkDeclaration({ autoDelete, args }: { readonly autoDelete: boolean; readonly args: FieldTable }): void {
    if (autoDelete) this.warn('the auto-delete flag');
    for (const [name, { value }] of args) {
      // This is the type of every configured queue.
      if (name === 'x-queue-type' && value === 'classic') continue;
      const setting = `the argument ${JSON.stringify(shortened(name))}`;
      if (remedies.has(name) || isQueueArgument(name)) this.warn(setting, remedies.get(name));
      else if (this.unknown < MAX_UNKNOWN && this.warn(setting)) this.unknown++;
    }
  }

  checkPolicies(): void {
    for (const byOperator of [false, true]) {
      const policy = this.host.policies.policyFor('classic', this.queue, byOperator);
      if (policy === undefined) continue;
      for (const key of policy.definition.keys()) {
        if (key !== ALTERNATE) this.warn(`the policy key "${key}"`, remedies.get(`x-${key}`), { policy: policy.name });
      }
    }
  }

  /** Returns false if the setting has been logged before. */
  private warn(setting: string, remedy = 'there is no equivalent option', fields: object = {}): boolean {
    if (this.logged.has(setting)) return false;
    this.logged.add(setting);
    const { host, queue } = this;
    const text = `${setting} has no effect on a queue in the configuration: ${remedy}`;
    host.context.log.warn({ queue, vhost: host.name, ...fields }, printable(text));
    return true;
  }
}
