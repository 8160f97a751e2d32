// The params of a per-user service are an object with the string `user`. The service's schema describes the other fields.
import { checkPrecision, decodeParams, keyBytes, TrunklineError } from '@trunkline/proto/internal';
import { type Dictionary, isObject } from '../options/json.js';
import type { ParamsSchema } from './params-schema.js';
import { keyOf } from './rule.js';

function fieldsOf(key: string): Dictionary {
  const params = key === '' ? {} : decodeParams(keyBytes(key));
  checkPrecision(key);
  if (isObject(params)) return params;
  throw new TrunklineError('PARAMS_INVALID', 'the service is per user, so its params must be a JSON object');
}

/** The result is encoded again, so that no parser can find another `user` in it, such as a duplicate key. */
const joined = (schema: ParamsSchema | undefined, fields: Dictionary, user: string, size: number): string =>
  keyOf({ ...(schema === undefined ? fields : (schema.apply(fields, size) as Dictionary)), user });

/**
 * Like `ParamsSchema.normalize`, and adds the user to the params that a client has sent.
 * @throws TrunklineError FORBIDDEN or PARAMS_INVALID
 */
export function addUser(schema: ParamsSchema | undefined, key: string, user: string): string {
  const fields = fieldsOf(key);
  if (!Object.hasOwn(fields, 'user')) return joined(schema, fields, user, key.length);
  throw new TrunklineError('FORBIDDEN', 'the service is per user, so the dispatcher sets the param "user": omit it');
}

/**
 * Like `ParamsSchema.normalize`, for params that name their user, such as those of a push or an admin action.
 * @throws TrunklineError PARAMS_INVALID
 */
export function normalizeWithUser(schema: ParamsSchema | undefined, key: string): string {
  const { user, ...fields } = fieldsOf(key);
  if (typeof user === 'string' && user !== '') return joined(schema, fields, user, key.length);
  throw new TrunklineError(
    'PARAMS_INVALID',
    'the service is per user, so params.user must be the name of a user, as a string',
  );
}
