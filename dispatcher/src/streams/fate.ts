// Decides what a reload does to a stream. `adoptService` executes the decision, and `streamEffects` reports it.
import { TrunklineError } from '@trunkline/proto';
import { sameValue } from '../options/json.js';
import { ParamsSchema } from '../params/params-schema.js';
import { normalizeWithUser } from '../params/per-user.js';
import type { Upstream } from '../providers/upstream.js';
import type { Keep, ServiceDefinition } from '../routing/service.js';
import { isStateMode } from './inheritance.js';
import { lacksRemovals } from './retained/outdated-keys.js';
import { isHistoryOf } from './retained/retention.js';
import type { Stream } from './stream.js';

/** How a stream continues under a new entry. */
export interface Adoption {
  /** The upstream subscriptions whose providers the entry does not accept. */
  readonly outdated: readonly Upstream[];
  /** Whether the providers must send their current state again. */
  readonly mustFetch: boolean;
  /** Whether the contract declares another body, which the retained responses may exceed or fall short of. */
  readonly hasOtherBody?: boolean;
}

/**
 * A stream ends if it `missesPosts`: a changed schema may give other params to the posts that were meant for it. A
 * command ends if its service is now of an `otherKind`.
 */
type Fate = Adoption | 'missesPosts' | 'otherKind';

/** Whether `perUser` or `authorize` changes. The stream then ends before any other stream meets its fate. */
export const changesUsers = ({ service }: Stream, next: ServiceDefinition): boolean =>
  service.definition.perUser !== next.perUser || !sameValue(service.definition.authorize, next.authorize);

export function fateOf(stream: Stream, before: ServiceDefinition | undefined, next: ServiceDefinition): Fate {
  if (stream.command !== undefined && next.kind !== 'command') return 'otherKind';
  if (missesPosts(stream, before, next)) return 'missesPosts';
  const adoption = adoptionOf(stream, next);
  if (sameValue(before?.body, next.body)) return adoption;
  const isState =
    stream.hasBegun && !next.push && isStateMode(stream.service.definitionUnder(next, stream.code).keep.mode);
  return { ...adoption, mustFetch: adoption.mustFetch || isState, hasOtherBody: true };
}

export function adoptionOf(stream: Stream, next: ServiceDefinition): Adoption {
  const { code, service, upstreams } = stream;
  return {
    outdated: upstreams.filter(({ provider }) => !service.accepts(code, provider, next)),
    mustFetch: lacksState(stream, service.definitionUnder(next, code)),
  };
}

function missesPosts(stream: Stream, before: ServiceDefinition | undefined, next: ServiceDefinition): boolean {
  if (!next.push) return false;
  if (sameValue(before?.params, next.params) && (before?.push || !stream.state.hasOlderParams)) return false;
  return next.params === undefined ? before?.params !== undefined : judgeParams(stream, next) !== 'same';
}

/** Whether new options call for a current state that the stream has not retained. */
function lacksState(stream: Stream, { keep, limits: { maxKept } }: ServiceDefinition): boolean {
  const { history: before } = stream;
  if (keep.mode === 'none' || keep.mode === 'ring' || isHistoryOf(before, keep, maxKept)) return false;
  const isSameMode = before?.keep.mode === keep.mode;
  if (!isSameMode && keep.mode === 'lastPerKey' && lacksRemovals(stream)) return true;
  if (!stream.hasBegun) return false;
  if (before === undefined) return true;
  if (!isSameMode) return keep.mode === 'lastPerKey' && (before.keep.mode === 'last' || before.dropped > 0);
  const maxKeys = (of: Keep) => (of.mode === 'lastPerKey' ? of.max : 0);
  return before.isIncomplete && (maxKept > before.maxBytes || maxKeys(keep) > maxKeys(before.keep));
}

const schemas = new WeakMap<ServiceDefinition, ParamsSchema>();

/** Returns what an entry's schema makes of a new request with the stream's params. */
export function judgeParams({ params }: Stream, service: ServiceDefinition): 'same' | 'completed' | 'rejected' {
  if (service.params === undefined) return 'same';
  if (!schemas.has(service)) schemas.set(service, new ParamsSchema(service.params));
  try {
    const schema = schemas.get(service)!;
    const normalized = service.perUser ? normalizeWithUser(schema, params) : schema.normalize(params);
    return normalized === params ? 'same' : 'completed';
  } catch (error) {
    if (error instanceof TrunklineError) return 'rejected';
    throw error;
  }
}
