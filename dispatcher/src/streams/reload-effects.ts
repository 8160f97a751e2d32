import { TrunklineError } from '@trunkline/proto';
import { NODE } from '../access/access.js';
import { counted } from '../core/words.js';
import { sameValue } from '../options/json.js';
import { ParamsSchema } from '../params/params-schema.js';
import type { ChangedSources } from '../sources/changed-values.js';
import { reservedCodes } from '../sources/definitions.js';
import type { Configuration } from '../table/configuration.js';
import { changedFields } from '../table/configuration-diff.js';
import { ForwardingTable } from '../table/forwarding-table.js';
import { type Effect, labelOf } from '../table/plan/effect.js';
import type { ServiceDefinition } from '../table/service.js';
import { lacksState } from './adopt-service.js';
import type { Registry } from './registry.js';
import type { Stream } from './stream.js';

const TEXTS = {
  ended: (count: number) => `${counted(count, 'stream ends', 'streams end')} with SERVICE_REMOVED`,
  moved: (count: number) => `${counted(count, 'stream moves', 'streams move')} to another provider`,
  restarted: (count: number) => `${counted(count, 'stream is', 'streams are')} requested again`,
  uncached: (count: number) => `${counted(count, 'cached answer is', 'cached answers are')} dropped`,
};

const OTHER_ACCOUNT = 'if the new credentials select other data, run "trunkline invalidate" or restart the dispatcher';

const OTHER_SERVICE = 'if this is a different service, remove the entry, reload, and then add the new one';

/** The effects whose streams do not count as ended or restarted, each with the kind under which it is listed. */
const NOTES = {
  tables: ['ended', (count: number) => `the tables on ${counted(count, 'stream')} end, because they need "lastPerKey"`],
  params: [
    'ended',
    (count: number) =>
      `${counted(count, 'stream keeps', 'streams keep')} params that the new schema would complete or reject, and will end with PARAMS_INVALID if the source needs other ones`,
  ],
  pushed: [
    'ended',
    (count: number) => `${counted(count, 'stream ends', 'streams end')}, because the params of posts change`,
  ],
  modes: [
    'warning',
    (count: number) =>
      `${counted(count, 'subscription uses', 'subscriptions use')} a delivery mode or overflow policy that is no longer allowed, and will end at the next reconnect if the client asks for it`,
  ],
  keptValues: [
    'warning',
    (count: number) =>
      `${counted(count, 'stream keeps', 'streams keep')} the values from the previous credentials; ${OTHER_ACCOUNT}`,
  ],
  replaced: [
    'uncached',
    (count: number) =>
      `the retained responses of ${counted(count, 'stream')} are dropped, because a different service gets the code`,
  ],
  renamed: [
    'warning',
    (count: number) =>
      `${counted(count, 'stream keeps its', 'streams keep their')} retained responses under the new name; ${OTHER_SERVICE}`,
  ],
  keptAnswers: [
    'warning',
    (count: number) => `the cache keeps ${counted(count, 'answer')} from the previous credentials; ${OTHER_ACCOUNT}`,
  ],
} as const;
type Kind = keyof typeof TEXTS | keyof typeof NOTES;

function effectOf(subject: string, code: number, kind: Kind, count: number): Effect {
  if (kind in NOTES) {
    const [listed, text] = NOTES[kind as keyof typeof NOTES];
    return { kind: listed, code, text: `${subject}: ${text(count)}` };
  }
  const counting = kind as keyof typeof TEXTS;
  return { kind: counting, code, count, text: `${subject}: ${TEXTS[counting](count)}` };
}

/** Counts the streams that end because a queue is declared with their code. */
export function displacedStreams(registry: Registry, code: number): Effect[] {
  let count = 0;
  for (const stream of registry.allStreams()) if (stream.code === code) count++;
  return count === 0 ? [] : [effectOf(`service ${code}`, code, 'ended', count)];
}

/**
 * Counts, per service, the streams and cached answers that a configuration affects.
 * @param replaced The entries that take over the codes of a different service.
 */
export function streamEffects(
  registry: Registry,
  next: Configuration,
  sources: ChangedSources,
  replaced: readonly ServiceDefinition[],
): Effect[] {
  const table = new ForwardingTable(next.services);
  const queues = new Set(next.queues.map(({ code }) => code));
  const changes = { ...sources, reserved: new Set(reservedCodes(next.sourceServices)) };
  const counts = new Map<ServiceDefinition, Partial<Record<Kind, number>>>();
  const add = (service: ServiceDefinition, kind: Kind | undefined, count = 1) => {
    if (kind === undefined || count === 0) return;
    const known = counts.get(service) ?? counts.set(service, {}).get(service)!;
    known[kind] = (known[kind] ?? 0) + count;
  };
  for (const stream of registry.allStreams()) {
    const definition = queues.has(stream.code) ? undefined : table.find(stream.code);
    add(stream.service.definition, definition === undefined ? 'ended' : fateOf(stream, definition, registry, changes));
    const isRetained = definition !== undefined && definition.keep.mode !== 'none' && stream.history?.hasValues;
    if (isRetained && definition.name !== stream.service.definition.name)
      add(stream.service.definition, replaced.includes(definition) ? 'replaced' : 'renamed');
    if (definition !== undefined) add(stream.service.definition, 'modes', countOutdatedModes(stream, definition));
    const losesKeys = definition !== undefined && stream.isTable && definition.keep.mode !== 'lastPerKey';
    if (losesKeys && stream.isAskedForRemovals) add(stream.service.definition, 'tables');
  }
  for (const { definition, answers } of registry.allServices()) {
    const isSame = new Map<ServiceDefinition | undefined, boolean>([[undefined, false]]);
    const isKept = (code: number) => {
      const after = table.find(code);
      if (!isSame.has(after)) isSame.set(after, changedFields(definition, after!).length === 0);
      return isSame.get(after)! && !sources.outdated.has(code);
    };
    add(definition, 'uncached', answers?.countOthers(isKept) ?? 0);
    if (sources.renewed.has(definition.from))
      add(definition, 'keptAnswers', answers?.countOthers((code) => !isKept(code)) ?? 0);
  }
  return [...counts].flatMap(([{ name, from, to }, known]) =>
    (Object.entries(known) as [Kind, number][]).map(([kind, count]) =>
      effectOf(`service ${labelOf(name, from === to ? from : `${from}-${to}`)}`, from, kind, count),
    ),
  );
}

/** Counts the subscriptions whose `return` or `overflow` the new entry removes. Only a new request is checked. */
function countOutdatedModes(stream: Stream, next: ServiceDefinition): number {
  const { returnHandlers, overflow } = stream.service.definition;
  const modes = returnHandlers.filter((name) => !next.returnHandlers.includes(name));
  const policies = overflow.filter((name) => !next.overflow.includes(name));
  if (modes.length + policies.length === 0) return 0;
  let count = 0;
  for (const { options, members } of stream.allLanes()) {
    for (const member of members) {
      const isOutdated = modes.includes(options.returnHandler) || policies.includes(member.overflow);
      // Another node checks its own clients.
      if (isOutdated && member.peer.principal !== NODE) count += member.requestCount;
    }
  }
  return count;
}

function fateOf(
  stream: Stream,
  next: ServiceDefinition,
  registry: Registry,
  sources: ChangedSources & { readonly reserved: ReadonlySet<number> },
): Kind | undefined {
  const { code, upstreams } = stream;
  const { providers } = next;
  const stays = ({ provider }: (typeof upstreams)[number]) =>
    registry.placement?.isRemote(provider) ||
    (providers === 'dynamic'
      ? registry.offers.has(provider, code) && (provider.runsSources || !sources.reserved.has(code))
      : providers.includes(provider.address ?? ''));
  if (missesPosts(stream, stream.service.definition, next)) return 'pushed';
  if (!upstreams.every(stays) || (stream.isPushed && !next.push)) return 'moved';
  if (upstreams.length === 0) return undefined;
  if (sources.outdated.has(code) && !fitsParams(stream, next)) return 'params';
  if (lacksState(stream, next)) return 'restarted';
  return sources.renewed.has(code) ? 'keptValues' : sources.restarted.has(code) ? 'restarted' : undefined;
}

/** Whether the posts that were meant for a stream may get other params from a changed schema. */
export function missesPosts(stream: Stream, before: ServiceDefinition | undefined, next: ServiceDefinition): boolean {
  if (!next.push || (before?.push && sameValue(before.params, next.params))) return false;
  return next.params === undefined ? before?.params !== undefined : !fitsParams(stream, next);
}

const schemas = new WeakMap<ServiceDefinition, ParamsSchema>();

/** Whether a new subscription with the stream's params would have the same ones. */
function fitsParams({ params }: Stream, service: ServiceDefinition): boolean {
  if (service.params === undefined) return true;
  if (!schemas.has(service)) schemas.set(service, new ParamsSchema(service.params));
  try {
    return schemas.get(service)!.normalize(params) === params;
  } catch (error) {
    if (error instanceof TrunklineError) return false;
    throw error;
  }
}
