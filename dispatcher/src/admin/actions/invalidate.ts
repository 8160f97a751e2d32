import { TrunklineError } from '@trunkline/proto';
import { keyOf } from '../../params/rule.js';
import { detach } from '../../streams/answers/detaching.js';
import type { Service } from '../../streams/services.js';
import type { Stream } from '../../streams/stream.js';
import type { AdminContext } from '../context.js';
import { invalid } from '../input.js';
import type { Action } from '../operation.js';

export const invalidate: Action = {
  right: 'reload',
  at: 'all',
  summary:
    'Removes cached answers of a service code. Answers in progress are neither cached nor shared with later requests.',
  inputs: {
    code: { description: 'Service code.', type: 'integer', minimum: 1, maximum: 0xffff_ffff, required: true },
    params: { description: 'Params of one request (any JSON value). Defaults to all answers of the code.' },
  },
  async run(dispatcher, fields) {
    const { core, registry } = dispatcher;
    const code = fields.code as number;
    const { paramsSchema } = cachingService(dispatcher, code);
    const given = fields.params === undefined ? undefined : keyOf(fields.params);
    const params = given === undefined ? undefined : (paramsSchema?.normalize(given) ?? given);
    if (params === undefined) {
      core.bulkTasks.each(registry.streamsOf(code), outdate);
      // A stream can complete between two time slices, so the cache is emptied after the last one.
      await core.bulkTasks.settled();
    } else for (const stream of registry.allWith(code, params)) outdate(stream);
    return { invalidated: registry.service(code)?.answers?.invalidate(code, params) ?? 0 };
  },
};

/** The provider may have read its data before the change that the operator is announcing. */
function outdate(stream: Stream): void {
  if (stream.answerLog === undefined) return;
  stream.answerLog.destination = undefined;
  detach(stream);
}

/** @throws TrunklineError UNKNOWN_SERVICE, or PARAMS_INVALID if the service has no cache. */
function cachingService(dispatcher: AdminContext, code: number): Service {
  if (dispatcher.queues.entry(code) !== undefined)
    invalid(`${code} is a queue, which has no cached answers: use purge to delete its messages`);
  const service = dispatcher.registry.service(code);
  if (service === undefined) throw new TrunklineError('UNKNOWN_SERVICE', `no live service has the code ${code}`);
  if (service.answers === undefined) invalid(`service ${code} caches no answers: it does not have the option "cache"`);
  return service;
}
