import { isWellFormed, TrunklineError } from '@trunkline/proto/internal';
import type { Actor } from '../../access/role.js';
import { deadLetterCodeOf } from '../../options/dead-letter-codes.js';
import type { QueueDeclaration } from '../../queues/declaration.js';
import { accessEffects } from '../../routing/plan/access-effects.js';
import { deletionOf, isSizeLimit, mayDelete, measureDeletion } from '../../routing/plan/deleted-messages.js';
import { Refusal } from '../../routing/plan/effect.js';
import { planDeclaration } from '../../routing/plan/queue-effects.js';
import { missingDeadLetterQueue, sharedName } from '../../routing/plan/reference-effects.js';
import { changedSettings } from '../../routing/queue-diff.js';
import { displacedStreams } from '../../streams/reload-effects.js';
import { checkUnfiltered } from '../caller.js';
import type { AdminContext } from '../context.js';
import { type Fields, invalid } from '../input.js';
import { checkAffected, checkDeadLetterSources } from './restrictions.js';

/** Declares a queue, or with `dryRun` only plans it. The answer lists the changed options and their effects. */
export async function declareQueue(dispatcher: AdminContext, fields: Fields, actor: Actor): Promise<object> {
  const { queues, owners, registry, readQueueOptions, reloader } = dispatcher;
  const { code, name = String(code) } = fields as { code: number; name?: string };
  // New options, such as a shorter retention, can delete any message of an existing queue.
  const stored = queues.stored(code)?.queue;
  if (stored !== undefined) checkUnfiltered(actor.role);
  if (!isWellFormed(name))
    invalid('name contains an unpaired surrogate: check whether it was truncated in the middle of a character');
  const next = { code, name, options: readQueueOptions(fields.options) };
  if (actor.role.definition.adminQueues !== undefined) checkOtherQueues(dispatcher, actor, next);
  if (stored !== undefined && mayDelete(stored, next.options)) await measureDeletion(stored, next.options);
  const owner = owners.find(code);
  if (owner?.kind === 'service') {
    const service = JSON.stringify(owner.service.name);
    const message = `code ${code} is used by the live service ${service}: choose a different code for the queue ${JSON.stringify(name)}`;
    throw new TrunklineError('OPTION_INVALID', message);
  }
  if (dispatcher.homes.has(code) && dispatcher.homes.of(code) !== undefined)
    throw new TrunklineError('OPTION_INVALID', `queue ${code} is declared in the configuration`);
  queues.checkDeclaration(next);
  const known = queues.stored(code);
  // A size limit only displaces what the options give up for new messages, so naming the limit is consent enough.
  const exceeded = (known && deletionOf(known.queue, next.options))?.limits ?? [];
  const isNamedSize = (limit: string) => isSizeLimit(limit) && Object.hasOwn(fields.options ?? {}, limit);
  const discard = fields.discard === true || exceeded.every(isNamedSize);
  const { conflicts, effects, replaced } = planDeclaration(queues, next, discard);
  if (conflicts.length > 0)
    throw new Refusal(
      'OPTION_INVALID',
      conflicts.map(({ message }) => message),
    );
  const before = known && { code, name: known.declaration.name, options: known.declaration.options };
  // The effects name credentials, which otherwise only a reload reveals.
  if (!known?.served && actor.role.may('reload')) {
    const { configuration } = dispatcher;
    effects.unshift(...accessEffects(configuration, { ...configuration, queues: [...configuration.queues, next] }));
  }
  const deadLetter = deadLetterCodeOf(next.options);
  if (deadLetter !== 0 && queues.find(deadLetter) === undefined) effects.push(missingDeadLetterQueue(next));
  effects.push(...sharedName(next, queues));
  if (owner?.kind === 'range') effects.push(...displacedStreams(registry, code));
  const plan = before ? { changed: changedSettings(before, next), effects } : effects.length > 0 && { effects };
  if (fields.dryRun === true) return { code, ...plan };
  if (replaced.length > 0) queues.vacate(code);
  const declared = queues.declare(next);
  reloader.logEffects(effects);
  if (owner?.kind === 'range' && queues.find(code) !== undefined) registry.endStreamsOf(code);
  return { code, id: (await declared).id, ...plan };
}

/** @throws TrunklineError FORBIDDEN if the declaration affects a queue that the actor may not manage. */
function checkOtherQueues(dispatcher: AdminContext, actor: Actor, { code, name, options }: QueueDeclaration): void {
  const { queues, configuration, owners } = dispatcher;
  if (owners.find(code)?.kind === 'range')
    throw actor.role.refusal(`has "adminQueues", and may not take the code ${code} from a live service`);
  const deadLetter = deadLetterCodeOf(options);
  if (deadLetter !== 0) checkAffected(actor, deadLetter, 'would receive the dead letters');
  checkDeadLetterSources(dispatcher, actor, code);
  // Clients could no longer use a name that two queues have.
  const declared = [...queues.allStored()]
    .map(({ declaration }) => declaration)
    .filter(({ by }) => by !== 'dispatcher');
  for (const other of [...configuration.queues, ...declared])
    if (other.name === name) checkAffected(actor, other.code, 'has the same name');
}
