// Explains the options and values that an earlier release accepted, where the schema would only call them unknown.
import { asDictionary, asList, type Path } from '../options/json.js';
import type { JsonDocument } from './document.js';

const ACCEPT =
  '"accept" has been removed: write "data" if the body is the result, or "empty" if the response means an empty list';

/** Reports each of them and takes it out of the document's value, so that the schema check does not report it again. */
export function checkRemovedOptions(document: JsonDocument): void {
  const { sources, services, access } = asDictionary(document.value);
  const checkKey = (owner: unknown, at: Path, key: string, advice: string) => {
    if (!Object.hasOwn(asDictionary(owner), key)) return;
    document.report([...at, key], `this option has been removed: ${advice}`, 'key');
    Reflect.deleteProperty(asDictionary(owner), key);
  };
  const checkErrorRules = (source: unknown, at: Path) => {
    for (const [index, rule] of asList(asDictionary(source).errors).map(asDictionary).entries()) {
      if (rule.then !== 'accept') continue;
      document.report([...at, 'errors', index, 'then'], ACCEPT);
      Reflect.set(rule, 'then', 'data');
    }
  };
  for (const [name, source] of Object.entries(asDictionary(sources))) {
    const at = ['sources', name];
    checkKey(source, at, 'truncatedBody', 'a truncated body is always a failure, so delete this line');
    checkKey(source, at, 'earlierDate', 'a restored file is always noticed, so delete this line');
    checkErrorRules(source, at);
  }
  for (const [index, service] of asList(services).entries())
    checkErrorRules(asDictionary(service).source, ['services', index, 'source']);
  const advice = 'delete this line, and write "maxLifetime": "none" if tokens may lack "exp"';
  checkKey(asDictionary(access).jwt, ['access', 'jwt'], 'requireExpiry', advice);
}
