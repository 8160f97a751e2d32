import { shown, TrunklineError } from '@trunkline/proto/internal';
import type { Actor } from '../../access/role.js';
import { originCodeOf } from '../../options/dead-letter-codes.js';
import type { QueueEntry, RedriveDestination } from '../../queues/index.js';
import type { AdminContext } from '../context.js';
import { invalid } from '../input.js';
import { checkAffected, checkAmqpQueue } from './restrictions.js';

/**
 * Finds the queue that an operator has named as the destination of a redrive.
 * @throws TrunklineError UNKNOWN_SERVICE, FORBIDDEN, PARAMS_INVALID
 */
export function destinationOf(
  context: AdminContext,
  actor: Actor,
  from: number,
  to: number | string,
): RedriveDestination {
  const source = asDestination(context, context.queues.stored(originCodeOf(from)) ?? context.queues.entry(from)!);
  const entry = typeof to === 'number' ? context.queues.entry(to) : named(context, source.vhost, to);
  if (entry === undefined) {
    const text = `the destination ${shown(to)} is not a queue on the node and in the virtual host of queue ${from}`;
    throw new TrunklineError('UNKNOWN_SERVICE', text);
  }
  const { by, code } = entry.declaration;
  checkAffected(actor, code, 'would receive the messages');
  if (by === 'amqp' && context.broker !== undefined) checkAmqpQueue(context, actor, code, 'write');
  else if (!actor.role.allows('publish', code)) throw actor.role.refusal(`may not publish to queue ${code}`);
  const destination = asDestination(context, entry);
  if (destination.vhost !== source.vhost)
    invalid(`the destination ${shown(to)} must be in the virtual host ${shown(source.vhost)}, like queue ${from}`);
  if (destination.code === from) invalid(`the destination ${shown(to)} is the queue that holds the dead letters`);
  return destination;
}

/** A queue without an AMQP name belongs to the default virtual host. */
function asDestination({ broker }: AdminContext, { queue, declaration }: QueueEntry): RedriveDestination {
  return (
    broker?.redriveDestination?.(declaration.code) ?? {
      code: declaration.code,
      vhost: declaration.amqp?.vhost ?? '/',
      send: (message, confirm) => queue.publishBuffer.append(message, 0, message.length, 1, 0, confirm),
    }
  );
}

function named(context: AdminContext, vhost: string, name: string): QueueEntry | undefined {
  const matches = [...context.queues.all()]
    .filter(({ declaration }) => declaration.by !== 'dispatcher')
    .filter(({ declaration }) => declaration.name === name || declaration.amqp?.name === name)
    .filter((entry) => asDestination(context, entry).vhost === vhost);
  if (matches.length > 1) invalid(`several queues are named ${shown(name)}: use the code of the destination`);
  return matches[0];
}
