// What a relayed service takes from its upstream dispatcher (PROTOCOL.md §48).
import { type payload, TrunklineError } from '@trunkline/proto/internal';
import { type BodySchema, Boundary } from '../bodies/boundary.js';
import { ALL_KEYS, MAX_LAST_PER_KEY } from '../options/tables/streams.js';
import { ParamsSchema } from '../params/params-schema.js';
import { parsed } from '../params/query-fields.js';
import type { Rule } from '../params/rule.js';
import { type InheritedOption, impliedKind, type Keep, type ServiceDefinition } from '../routing/service.js';

export type ServiceFacts = Readonly<payload.ServiceFacts>;

/** A table without a limit on its keys has the largest size that an edge can configure. */
export const sizeOf = (keep: Keep): number =>
  keep.mode === 'ring' ? keep.size : keep.mode === 'lastPerKey' ? Math.min(keep.max, MAX_LAST_PER_KEY) : 0;

export const isStateMode = (mode: string): boolean => mode === 'last' || mode === 'lastPerKey';

function reportedKeep({ keep: mode, size }: ServiceFacts): Keep {
  if (mode === 'last') return { mode };
  if (mode === 'lastPerKey' && size > 0) return { mode, max: size < MAX_LAST_PER_KEY ? size : ALL_KEYS };
  return mode === 'ring' && size > 0 ? { mode, size } : { mode: 'none' };
}

/** @param byDefault The `keep` of `defaults`, which applies where it adds to the upstream one without contradicting it. */
function inheritedKeep(byDefault: Keep, facts: ServiceFacts): Keep {
  const reported = reportedKeep(facts);
  if (reported.mode === 'none') return facts.serves !== '' && isStateMode(byDefault.mode) ? reported : byDefault;
  return reported.mode === byDefault.mode && sizeOf(byDefault) >= sizeOf(reported) ? byDefault : reported;
}

const schemas = new WeakMap<ServiceFacts, Rule | undefined>();

export function reportedSchema(facts: ServiceFacts | undefined): Rule | undefined {
  if (!facts?.params) return undefined;
  if (!schemas.has(facts)) schemas.set(facts, compiled(facts.params));
  return schemas.get(facts);
}

const boundaries = new WeakMap<ServiceFacts, Boundary>();

/** Returns the body that the upstream dispatcher enforces. An edge applies it only to what it has retained before. */
export function reportedBoundary(facts: ServiceFacts | undefined): Boundary | undefined {
  if (!facts?.body) return undefined;
  if (!boundaries.has(facts)) boundaries.set(facts, new Boundary(parsed(facts.body) as BodySchema));
  return boundaries.get(facts);
}

/** A later release may use keywords that this one refuses. */
function compiled(schema: string): Rule | undefined {
  try {
    return new ParamsSchema(parsed(schema)).rule;
  } catch (error) {
    if (error instanceof TrunklineError) return undefined;
    throw error;
  }
}

/** Returns the definition that applies to the codes of a relayed service for which the facts have been reported. */
export function inherit(own: ServiceDefinition, facts: ServiceFacts | undefined): ServiceDefinition {
  const { inherits, limits } = own;
  if (inherits === undefined || facts === undefined) return own;
  const takes = (option: InheritedOption) => inherits.includes(option);
  const { maxKept = limits.maxKept, lingerMs = 0, loadWaitMs = 0, deadlineMs = 0 } = facts;
  const definition = {
    ...own,
    ...(takes('keep') && { keep: inheritedKeep(own.keep, facts) }),
    ...(takes('linger') && { linger: lingerMs }),
    ...(takes('loadWait') && { loadWait: loadWaitMs }),
    ...(takes('maxKept') && { limits: { ...limits, maxKept } }),
    // The upstream dispatcher enforces its deadline, whatever is set here, so this only sets the waits of callers.
    ...(deadlineMs > (own.deadline ?? 0) && { deadline: deadlineMs }),
  };
  return own.serves === undefined
    ? { ...definition, kind: impliedKind(definition, facts.events === true) }
    : definition;
}
