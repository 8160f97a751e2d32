import { shown } from '@trunkline/proto/internal';
import { asDictionary, isObject, own, type Path } from '../../options/json.js';
import { compileSchema } from '../../params/compile.js';
import { checkSchema } from '../check-schema.js';
import type { JsonDocument } from '../document.js';
import { validateContract } from '../validator.js';
import { type ContractService, FORMAT, type Kind } from './schema.js';

/** The fields that each kind can have besides `code`, `kind` and `body`. */
const LIVE = ['params', 'defaults', 'perUser', 'authorize', 'public'];
const FIELDS: Readonly<Record<Kind, readonly string[]>> = {
  value: LIVE,
  table: LIVE,
  events: [...LIVE, 'keep'],
  push: [...LIVE, 'keep', 'linger'],
  call: [...LIVE, 'deadline', 'cache'],
  command: [...LIVE, 'deadline', 'maxWait', 'idempotent'],
  queue: ['deadLetter', 'maxDeliveries', 'order', 'rate'],
};
const REQUIRED: Partial<Record<Kind, readonly string[]>> = { call: ['deadline'], command: ['deadline', 'maxWait'] };

/** Returns the services of a contract file by name. Reports its errors, and returns undefined if there are any. */
export function servicesOf(document: JsonDocument): Map<string, ContractService> | undefined {
  const { value } = document;
  if (value === undefined || !hasKnownFormat(document) || !checkSchema(document, validateContract)) return undefined;
  const services = new Map(Object.entries((value as { services: Record<string, ContractService> }).services));
  for (const [name, service] of services) checkService(document, ['services', name], service);
  checkAuthorizerBodies(document, services);
  return document.hasProblems ? undefined : services;
}

function checkAuthorizerBodies(document: JsonDocument, services: ReadonlyMap<string, ContractService>): void {
  const authorizers = new Set(services.values().map(({ authorize }) => authorize));
  for (const [name, { code, body }] of services) {
    if (authorizers.has(code) && isObject(body) && body.type !== 'boolean')
      document.report(['services', name, 'body'], 'the body of an authorizer must be a boolean');
  }
}

function hasKnownFormat(document: JsonDocument): boolean {
  const format = own(asDictionary(document.value), 'contract');
  if (format === undefined) document.report([], 'this is not a contract file; write one with "trunkline contract"');
  else if (format !== FORMAT) {
    const remedy = 'upgrade the dispatcher, or write the file with "trunkline contract" of the same release';
    document.report(['contract'], `the format ${shown(format)} is unknown, as this release reads ${FORMAT}; ${remedy}`);
  }
  return format === FORMAT;
}

function checkService(document: JsonDocument, at: Path, service: ContractService): void {
  const { code: _, kind, body: __, ...fields } = service;
  for (const name of Object.keys(fields).filter((each) => !FIELDS[kind].includes(each)))
    document.report([...at, name], `this key does not apply to the kind "${kind}"`, 'key');
  for (const name of (REQUIRED[kind] ?? []).filter((each) => !Object.hasOwn(fields, each)))
    document.report(at, `the required key "${name}" is missing`);
  for (const part of ['params', 'body'] as const) {
    if (!isObject(service[part])) continue;
    // The dispatcher need not support the keywords of a schema that it only publishes, but it must follow references.
    for (const { source, target, path } of compileSchema(service[part], () => {}).nodes) {
      if (source.$ref === undefined || target !== undefined) continue;
      document.report([...at, part, ...path, '$ref'], `this schema defines nothing at ${shown(source.$ref)}`);
    }
  }
}
