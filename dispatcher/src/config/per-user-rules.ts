// The rules of the service option `perUser`.
import { asList, type Dictionary, isObject, own } from '../options/json.js';
import { ParamsSchema } from '../params/params-schema.js';
import { always, fieldNamesOf, typesOf } from '../params/shape.js';
import type { JsonDocument } from './document.js';
import type { Path } from './problems.js';
import { isRelay } from './serves-rules.js';

export function checkPerUser(document: JsonDocument, at: Path, service: Dictionary, defaults: Dictionary): void {
  if (own(service, 'perUser') !== true) return;
  if (own(service, 'record') !== undefined)
    document.report(
      [...at, 'record'],
      'a recording would mix the responses of all users in one queue; remove "record", and publish from the provider',
      'key',
    );
  const inheritsProviders = own(service, 'push') !== true && own(service, 'source') === undefined;
  if (asList(own({ ...(inheritsProviders && defaults), ...service }, 'providers')).some(isRelay))
    document.report(
      [...at, 'perUser'],
      'a relay cannot subscribe for a user; remove the dispatchers from "providers", or let the users connect to them',
    );
  const params = own(service, 'params');
  if (!isObject(params)) return;
  // `checkParamsSchema` reports the errors in the schema.
  const { rule } = new ParamsSchema(params, () => {});
  if (fieldNamesOf(rule).includes('user') || always(rule, ({ required }) => required?.includes('user') === true))
    document.report(
      [...at, 'params'],
      'the dispatcher sets the param "user" of a per-user service; remove it from the schema',
    );
  else if (typesOf(rule)?.includes('object') === false)
    document.report([...at, 'params'], 'the params of a per-user service must be an object; set "type": "object"');
}
