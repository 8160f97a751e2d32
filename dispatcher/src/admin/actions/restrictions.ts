import type { Actor, VirtualHostRight } from '../../access/role.js';
import { joinFilters } from '../../filters/index.js';
import type { MessageFilter } from '../../queues/index.js';
import type { AdminContext } from '../context.js';

/**
 * Checks the actor's virtual host permission on a queue that an AMQP client has declared. Without this check, the
 * queue's service code would bypass the permission.
 * @throws TrunklineError FORBIDDEN
 */
export function checkAmqpQueue({ broker }: AdminContext, actor: Actor, code: number, right: VirtualHostRight): void {
  broker?.actingAs?.(actor).checkQueue?.(code, right);
}

/**
 * Refuses an action that would affect a queue outside the `adminQueues` of the actor's role.
 * @param relation Says what that queue has to do with the action.
 * @throws TrunklineError FORBIDDEN
 */
export function checkAffected({ role }: Actor, code: number, relation: string): void {
  if (!role.mayAffect(code)) throw role.refusal(`does not have queue ${code} in its "adminQueues", which ${relation}`);
}

/**
 * Checks the queues that lose their dead letters if a queue is deleted or declared with other options.
 * @throws TrunklineError FORBIDDEN
 */
export function checkDeadLetterSources({ queues, configuration }: AdminContext, actor: Actor, code: number): void {
  const declared = [...queues.allStored()].map(({ declaration }) => declaration);
  for (const other of [...configuration.queues, ...declared])
    if (other.options.deadLetter === code) checkAffected(actor, other.code, `sends its dead letters to queue ${code}`);
}

/**
 * Compiles the filter of the actor's role together with a filter that the actor gave. Returns undefined if both are
 * empty.
 * @throws TrunklineError FILTER_INVALID
 */
export function roleFilterOf({ core, queues }: AdminContext, { role }: Actor, given = ''): MessageFilter | undefined {
  core.filters.compile(given);
  const text = joinFilters(core.filters, role.adminFilter, given);
  return text === '' ? undefined : queues.compile(text);
}
