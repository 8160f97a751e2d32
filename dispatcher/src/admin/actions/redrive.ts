import { TrunklineError } from '@trunkline/proto';
import type { Actor } from '../../access/role.js';
import { deadLetterCodeOf, originCodeOf } from '../../options/dead-letter-codes.js';
import type { Queues } from '../../queues/index.js';
import { redrive } from '../../queues/redrive/redrive.js';
import { RedriveSteps } from '../../queues/redrive/steps.js';
import type { AdminContext } from '../context.js';
import { deadLetterQueues } from '../dead-letter-queues.js';
import type { Fields, Inputs } from '../input.js';
import { destinationOf } from './redrive-destination.js';
import { checkAffected, checkAmqpQueue, roleFilterOf } from './restrictions.js';

const MAX = Number.MAX_SAFE_INTEGER;
const integer = (description: string, minimum: number) =>
  ({ description, type: 'integer', minimum, maximum: MAX }) as const;

const destination = { type: ['integer', 'string'], minimum: 1, maximum: 0xffff_ffff, maxLength: 255 } as const;

export const redriveInputs: Inputs = {
  filter: { description: 'Move only the dead letters that match this filter.', type: 'string', default: '' },
  group: { description: 'Move only the dead letters of this consumer group.', type: 'string' },
  limit: integer('Maximum number of messages to move.', 1),
  dryRun: { description: 'Report the messages without moving them.', type: 'boolean', default: false },
  keepXDeath: { description: 'Leave the x-death header of AMQP messages unchanged.', type: 'boolean', default: false },
  after: { ...integer('Start after this sequence number of the dead letter queue.', 0), default: 0 },
  until: integer('Stop at this sequence number. Defaults to the newest dead letter.', 0),
  maxTimeMs: integer(
    'Stop after about this long, and return "next" as the value of "after" with which to continue.',
    1,
  ),
  step: {
    description:
      'The "step" of the previous result, which makes this request safe to repeat, or "" to obtain the first.',
    type: 'string',
    maxLength: 64,
  },
  to: { ...destination, description: 'Code or name of the queue that receives the messages, as in redriveTo.' },
};

export const redriveToInputs: Inputs = {
  ...redriveInputs,
  to: { ...destination, description: 'Code or name of the queue that receives the messages.', required: true },
};

interface RedriveFields {
  readonly code: number;
  readonly filter: string;
  readonly group?: string;
  readonly limit?: number;
  readonly dryRun: boolean;
  readonly keepXDeath: boolean;
  readonly after: number;
  readonly until?: number;
  readonly maxTimeMs?: number;
  readonly step?: string;
  readonly to?: number | string;
}

/** Whether a request only obtains the first step's ID, which clients do with a dry run that examines no message. */
export const isOpening = ({ dryRun, after, step }: Fields): boolean => dryRun === true && after === MAX && step === '';

const stepsOf = new WeakMap<Queues, RedriveSteps>();

export async function runRedrive(dispatcher: AdminContext, given: Fields, actor: Actor): Promise<object> {
  const fields = given as unknown as RedriveFields;
  const { step, limit } = fields;
  if (step === undefined) return runStep(dispatcher, fields, actor);
  const steps = stepsOf.get(dispatcher.queues) ?? new RedriveSteps(dispatcher.core.context.random);
  stepsOf.set(dispatcher.queues, steps);
  const run = async (mayHaveRun: boolean) => {
    // The lost run may have used up the limit.
    const terms = mayHaveRun && limit !== undefined ? { ...fields, limit: 0 } : fields;
    return {
      ...(await runStep(dispatcher, terms, actor)),
      ...(mayHaveRun && { uncertain: true }),
      step: steps.issue(),
    };
  };
  return step === '' ? run(false) : steps.once(step, run);
}

async function runStep(dispatcher: AdminContext, fields: RedriveFields, actor: Actor): Promise<object> {
  const { queues } = dispatcher;
  const { code, filter, group, limit = MAX, dryRun, after, until = MAX, maxTimeMs, to, keepXDeath } = fields;
  // With a destination, the permission to write to the original queues does not matter.
  const broker = (to === undefined ? dispatcher.broker?.actingAs?.(actor) : undefined) ?? dispatcher.broker;
  const deadLetterQueue = deadLetterQueueOf(dispatcher, code);
  checkAffected(actor, deadLetterQueue, 'holds the dead letters');
  const source = queues.find(deadLetterQueue);
  if (source === undefined) throw new TrunklineError('UNKNOWN_SERVICE', `no queue has the code ${deadLetterQueue}`);
  checkAmqpQueue(dispatcher, actor, deadLetterQueue, 'read');
  const report = await redrive(queues, source, {
    after,
    until,
    limit,
    filter: roleFilterOf(dispatcher, actor, filter),
    // An automatic dead letter queue has only one origin.
    origin: originCodeOf(deadLetterQueue) === originCodeOf(code) ? undefined : code,
    group,
    to: to === undefined ? undefined : destinationOf(dispatcher, actor, deadLetterQueue, to),
    mayReceive: (destination) => actor.role.mayAffect(destination),
    dryRun,
    maxTime: maxTimeMs,
    amqpRoute: (bytes, at) =>
      broker?.redriveRoute?.(deadLetterQueue, bytes, at, keepXDeath) ?? 'AMQP is not configured',
  });
  const codes = [deadLetterQueue, ...report.destinations.map((each) => each.code)];
  const names = Object.fromEntries(codes.map((each) => [each, queues.stored(each)?.declaration.name]));
  // Clients of 1.x look for `keepXDeath` in the result.
  return { deadLetterQueue, ...report, names, ...(keepXDeath && { keepXDeath }) };
}

/**
 * Returns the code of the dead letter queue to read. The user may name either that queue or the queue whose messages
 * failed.
 */
function deadLetterQueueOf(dispatcher: AdminContext, code: number): number {
  const { queues, broker } = dispatcher;
  const entry = queues.entry(code);
  if (entry === undefined) return code;
  const deadLetter = deadLetterCodeOf(entry.queue.options);
  const automatic = queues.automaticOf(code);
  if (deadLetter === 0 && automatic !== undefined)
    return deadLetterQueues(dispatcher).has(entry) ? code : automatic.declaration.code;
  const sources = deadLetter === 0 ? (broker?.redriveSources?.(code) ?? []) : [deadLetter];
  if (sources.length === 0) return code;
  for (const { queue } of queues.all()) if (queue.options.deadLetter === code) return code;
  if (sources.length === 1) return sources[0]!;
  const listed = `${sources.slice(0, 10).join(', ')}${sources.length > 10 ? ', …' : ''}`;
  throw new TrunklineError(
    'PARAMS_INVALID',
    `the dead letters of queue ${code} may be in several queues (${listed}): name the one to redrive`,
  );
}
