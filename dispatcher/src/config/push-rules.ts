// The rules of the service option `push`.
import { asDictionary, type Dictionary, isObject, own } from '../options/json.js';
import { openTypeIn } from '../params/open-types.js';
import { ParamsSchema } from '../params/params-schema.js';
import type { JsonDocument } from './document.js';
import type { Path } from './problems.js';

const NO_PARAMS = '"params": { "properties": {} }';
const oneParam = (name: string) =>
  `"params": { "properties": { "${name}": { "type": "string" } }, "required": ["${name}"] }`;

export function checkPush(document: JsonDocument, at: Path, service: Dictionary, defaults: Dictionary): void {
  if (own(service, 'push') !== true) return;
  for (const name of ['providers', 'source', 'cache', 'upstream']) {
    if (Object.hasOwn(service, name))
      document.report([...at, name], `a pushed service has no provider; remove "${name}" or "push"`, 'key');
  }
  checkParamTypes(document, at, service);
  const keep = own(service, 'keep') ?? own(defaults, 'keep');
  if (keep !== 'lastPerKey' && own(asDictionary(keep), 'lastPerKey') === undefined) return;
  document.report(
    [...at, Object.hasOwn(service, 'keep') ? 'keep' : 'push'],
    'a pushed service cannot keep "lastPerKey", because nothing would send its keys again after a restart; serve a table with a "source" or with provideTable, or set another "keep"',
  );
}

/** No handler sees the params of a pushed service, so nothing else would notice that a post and a subscriber differ. */
function checkParamTypes(document: JsonDocument, at: Path, service: Dictionary): void {
  const params = own(service, 'params');
  if (params === undefined) {
    const lines =
      own(service, 'perUser') === true
        ? `${NO_PARAMS} if "user" is its only param, or declare the others, as in ${oneParam('topic')}`
        : `${oneParam('user')} with your names and types, or ${NO_PARAMS} if it takes no params`;
    const cause = 'a post to the string "42" would miss the subscribers of the number 42';
    document.report([...at, 'push'], `a pushed service needs a params schema, because ${cause}; add ${lines}`, 'key');
  }
  if (!isObject(params)) return;
  // `checkParamsSchema` reports the errors in the schema.
  let isValid = true;
  const { rule } = new ParamsSchema(params, () => {
    isValid = false;
  });
  const open = isValid ? openTypeIn(rule) : undefined;
  if (open === undefined) return;
  const remedy =
    open === 'the params'
      ? `declare each param, or write ${NO_PARAMS} if the service takes none`
      : 'give each param, and the items of an array, one type, such as "type": "string" or "type": "integer"';
  document.report(
    [...at, 'params'],
    `the schema leaves the type of ${open} open, so a post to the string "42" would miss the subscribers of the number 42; ${remedy}`,
  );
}
