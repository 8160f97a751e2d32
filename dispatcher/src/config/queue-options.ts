import { TrunklineError } from '@trunkline/proto';
import { isObject, type Path } from '../options/json.js';
import { type QueueOptions, queueScheduling, queueSection } from '../options/tables/queues.js';
import { checkSchema } from './check-schema.js';
import { validateQueue } from './validator.js';

/**
 * Validates queue options supplied at run time, in the format of the configuration file, and applies the defaults.
 * @throws TrunklineError PARAMS_INVALID
 */
export function readQueueOptions(given: unknown): QueueOptions {
  if (!isObject(given)) throw new TrunklineError('PARAMS_INVALID', 'options must be an object');
  const fileOnly = Object.keys(queueScheduling).find((name) => Object.hasOwn(given, name));
  if (fileOnly !== undefined)
    throw new TrunklineError(
      'PARAMS_INVALID',
      `the queue option ${fileOnly} can be set only in the configuration file`,
    );
  const report = (at: Path, message: string, place?: 'key' | 'value'): never => {
    const name = at.join('.');
    const text =
      place === 'key' ? message.replace('unknown key', `unknown queue option ${name}`) : `${name} ${message}`;
    throw new TrunklineError('PARAMS_INVALID', text);
  };
  checkSchema({ value: given, report, placeOf: String }, validateQueue);
  queueSection.check(given, [], report);
  return queueSection.read(given);
}
