// The service option `authorize`: its rules, and what it adds to the definitions.
import { hint } from '../options/hint.js';
import { asDictionary, asList, type Dictionary, isObject, own } from '../options/json.js';
import { parseCode } from '../options/units.js';
import { ParamsSchema } from '../params/params-schema.js';
import { fieldNamesOf } from '../params/shape.js';
import type { ServiceDefinition } from '../routing/service.js';
import type { JsonDocument } from './document.js';
import { isRelay } from './serves-rules.js';

/** `checkParamsSchema` reports the errors in a schema. */
const paramsOf = ({ params }: Dictionary): string[] =>
  isObject(params) ? fieldNamesOf(new ParamsSchema(params, () => {}).rule).sort() : [];

function singleCodeOf({ code }: Dictionary): number | undefined {
  const range = parseCode(code);
  return range?.from === range?.to ? range?.from : undefined;
}

const entriesNamed = (services: readonly Dictionary[], reference: unknown): Dictionary[] =>
  services.filter((each) => (typeof reference === 'string' ? each.name : singleCodeOf(each)) === reference);

/** The authorizers of a valid file. */
export class Authorizers {
  private readonly byService = new Map<object, Dictionary>();
  private readonly all: ReadonlySet<object>;

  constructor(services: readonly object[]) {
    const entries = services.map(asDictionary);
    for (const entry of entries)
      if (entry.authorize !== undefined) this.byService.set(entry, entriesNamed(entries, entry.authorize)[0]!);
    this.all = new Set(this.byService.values());
  }

  fieldsOf(service: object): Pick<ServiceDefinition, 'authorize' | 'isAuthorizer'> {
    const authorizer = this.byService.get(service);
    if (authorizer !== undefined)
      return { authorize: { code: singleCodeOf(authorizer)!, scope: paramsOf(authorizer) } };
    return this.all.has(service) ? { isAuthorizer: true } : {};
  }
}

export function checkAuthorizers(document: JsonDocument, root: Dictionary): void {
  const services = asList(root.services).map(asDictionary);
  const defaults = asDictionary(root.defaults);
  for (const [index, service] of services.entries()) {
    const reference = own(service, 'authorize');
    if (service.kind === 'queue' || (typeof reference !== 'string' && typeof reference !== 'number')) continue;
    const problem = relayProblem(service, defaults) ?? referenceProblem(service, reference, services, defaults);
    if (problem !== undefined) document.report(['services', index, 'authorize'], problem);
  }
}

function relayProblem(service: Dictionary, defaults: Dictionary): string | undefined {
  const inheritsProviders = service.push !== true && service.source === undefined;
  if (!asList({ ...(inheritsProviders && defaults), ...service }.providers).some(isRelay)) return undefined;
  return 'an edge cannot authorize a relayed service; remove the dispatchers from "providers", or let the users connect to them';
}

function referenceProblem(
  service: Dictionary,
  reference: string | number,
  services: readonly Dictionary[],
  defaults: Dictionary,
): string | undefined {
  const shown = JSON.stringify(reference);
  const [authorizer, second] = entriesNamed(services, reference);
  if (authorizer === undefined) {
    if (typeof reference === 'number')
      return `no service has exactly the code ${shown}; add an entry for the authorizer`;
    const names = services.flatMap(({ name }) => (typeof name === 'string' ? name : []));
    return `no service is named ${shown}${hint(reference, names) || '; add an entry for the authorizer'}`;
  }
  if (second !== undefined) return `the name ${shown} belongs to several services; use the authorizer's code`;
  const flaw = flawOf({ ...defaults, ...authorizer });
  if (flaw !== undefined) return `the authorizer ${shown} ${flaw}`;
  const declared = paramsOf(service);
  const lacking = paramsOf(authorizer).find((name) => !declared.includes(name));
  return lacking && `the authorizer ${shown} has the param "${lacking}", which this service lacks; add it to "params"`;
}

/** Only a running handler can vouch for a decision. A pushed, saved or cached one outlives its sender. */
function flawOf(authorizer: Dictionary): string | undefined {
  const { perUser, keep, params, cache, sendHandler } = authorizer;
  if (singleCodeOf(authorizer) === undefined) return 'has a range of codes; give it a single code';
  if (perUser !== true) return 'must decide for each user; set "perUser": true on it';
  if (authorizer.push === true || authorizer.source !== undefined)
    return 'needs a provider; remove its "push" or "source"';
  if (keep !== 'last' || authorizer.serves !== undefined)
    return 'must be a value; give it "keep": "last" and no "serves"';
  if (authorizer.authorize !== undefined) return 'cannot have an authorizer itself; remove its "authorize"';
  if (typeof cache === 'string' && !/^0+[a-z]+$/.test(cache)) return 'must not be cached; set its "cache" to "0s"';
  if (sendHandler === 'all') return 'needs one provider for each decision; give it another "sendHandler"';
  if (!isObject(params)) return 'must declare its params; give it "params", or {"type": "object"} if it takes none';
  return undefined;
}
