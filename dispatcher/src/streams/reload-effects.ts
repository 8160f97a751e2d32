import { NODE } from '../access/access.js';
import { counted } from '../core/words.js';
import { sameValue } from '../options/json.js';
import type { Configuration } from '../routing/configuration.js';
import { changedFields } from '../routing/configuration-diff.js';
import { ForwardingTable } from '../routing/forwarding-table.js';
import { type Effect, labelOf } from '../routing/plan/effect.js';
import type { ServiceDefinition } from '../routing/service.js';
import type { ChangedSources } from '../sources/changed-values.js';
import { reservedCodes } from '../sources/definitions.js';
import { changesUsers, fateOf, judgeParams } from './fate.js';
import type { Registry } from './registry.js';
import { sendsOnlyChanges } from './status/state-wait.js';
import type { Stream } from './stream.js';

const OTHER_SERVICE = 'if this is a different service, remove the entry, reload, and then add the new one';

/** The kind under which each outcome is listed, and its text. */
const OUTCOMES = {
  ended: ['ended', (count) => `${counted(count, 'stream ends', 'streams end')} with SERVICE_REMOVED`],
  moved: ['moved', (count) => `${counted(count, 'stream moves', 'streams move')} to another provider`],
  restarted: ['restarted', (count) => `${counted(count, 'stream is', 'streams are')} requested again`],
  uncached: ['uncached', (count) => `${counted(count, 'cached answer is', 'cached answers are')} dropped`],
  sourceless: [
    'warning',
    (count) =>
      `the source is removed, so ${counted(count, 'stream is', 'streams are')} stale until another provider offers the code`,
  ],
  emptied: [
    'warning',
    (count) =>
      `the rows of ${counted(count, 'table')} are deleted, because a changed source cannot select them again from a feed of changes`,
  ],
  unpushed: [
    'warning',
    (count) =>
      `"push" is removed, so ${counted(count, 'stream is', 'streams are')} stale until a provider serves the code`,
  ],
  trimmed: [
    'uncached',
    (count) =>
      `${counted(count, 'stream drops', 'streams drop')} retained responses because of "keep" or "limits.maxKept"`,
  ],
  rejected: [
    'warning',
    (count) =>
      `${counted(count, 'stream keeps', 'streams keep')} params that the new schema rejects; a client that sends them again, as at a reconnect, gets PARAMS_INVALID`,
  ],
  tables: ['ended', (count) => `the tables on ${counted(count, 'stream')} end, because they need "lastPerKey"`],
  params: [
    'ended',
    (count) =>
      `${counted(count, 'stream keeps', 'streams keep')} params that the new schema would complete or reject, and will end with PARAMS_INVALID if the source needs other ones`,
  ],
  pushed: ['ended', (count) => `${counted(count, 'stream ends', 'streams end')}, because the params of posts change`],
  users: ['ended', (count) => `${counted(count, 'stream ends', 'streams end')}, because "perUser" changes`],
  authorizer: [
    'ended',
    (count) => `${counted(count, 'stream starts', 'streams start')} over, because "authorize" changes`,
  ],
  commands: [
    'ended',
    (count) => `${counted(count, 'command ends', 'commands end')}, with OUTCOME_UNKNOWN if already started`,
  ],
  notCommands: [
    'warning',
    (count) =>
      `${counted(count, 'stream is', 'streams are')} still open, but the service will refuse all further requests except commands`,
  ],
  modes: [
    'warning',
    (count) =>
      `${counted(count, 'subscription uses', 'subscriptions use')} a delivery mode or overflow policy that is no longer allowed, and will end at the next reconnect if the client asks for it`,
  ],
  replaced: [
    'uncached',
    (count) =>
      `the retained responses of ${counted(count, 'stream')} are dropped, because a different service gets the code`,
  ],
  renamed: [
    'warning',
    (count) =>
      `${counted(count, 'stream keeps its', 'streams keep their')} retained responses under the new name; ${OTHER_SERVICE}`,
  ],
} satisfies Record<string, [Effect['kind'], (count: number) => string]>;
type Outcome = keyof typeof OUTCOMES;

/** A report adds up the counts of each kind, so only the outcome that gives a kind its name has a count. */
function effectOf(subject: string, code: number, outcome: Outcome, count: number): Effect {
  const [kind, text] = OUTCOMES[outcome];
  return { kind, code, ...(kind === outcome && { count }), text: `${subject}: ${text(count)}` };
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
  const counts = new Map<ServiceDefinition, Partial<Record<Outcome, number>>>();
  const add = (service: ServiceDefinition, outcome: Outcome | undefined, count = 1) => {
    if (outcome === undefined || count === 0) return;
    const known = counts.get(service) ?? counts.set(service, {}).get(service)!;
    known[outcome] = (known[outcome] ?? 0) + count;
  };
  for (const stream of registry.allStreams()) {
    const definition = queues.has(stream.code) ? undefined : table.find(stream.code);
    const before = stream.service.definition;
    if (definition === undefined) {
      add(before, 'ended');
      continue;
    }
    if (changesUsers(stream, definition)) {
      add(before, before.perUser === definition.perUser ? 'authorizer' : 'users');
      continue;
    }
    const outcome = outcomeOf(stream, definition, changes, registry.offers);
    add(before, outcome);
    if (outcome !== 'pushed' && outcome !== 'params' && rejectsParams(stream, definition)) add(before, 'rejected');
    const { keep, limits } = stream.service.definitionUnder(definition, stream.code);
    const isRetained = keep.mode !== 'none' && stream.history?.hasValues;
    if (isRetained && definition.name !== before.name)
      add(before, replaced.includes(definition) ? 'replaced' : 'renamed');
    if (stream.history?.exceeds(keep, limits.maxKept)) add(before, 'trimmed');
    add(before, 'modes', countOutdatedModes(stream, definition));
    if (stream.isTable && keep.mode !== 'lastPerKey' && stream.isAskedForRemovals) add(before, 'tables');
  }
  for (const { definition, answers } of registry.allServices()) {
    const isSame = new Map<ServiceDefinition | undefined, boolean>([[undefined, false]]);
    const isKept = (code: number) => {
      const after = table.find(code);
      if (!isSame.has(after)) isSame.set(after, changedFields(definition, after!).length === 0);
      return isSame.get(after)! && !sources.outdated.has(code);
    };
    add(definition, 'uncached', answers?.countOthers(isKept) ?? 0);
  }
  return [...counts].flatMap(([{ name, from, to }, known]) =>
    (Object.entries(known) as [Outcome, number][]).map(([outcome, count]) =>
      effectOf(`service ${labelOf(name, from === to ? from : `${from}-${to}`)}`, from, outcome, count),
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

const rejectsParams = (stream: Stream, next: ServiceDefinition): boolean =>
  !sameValue(stream.service.definition.params, next.params) && judgeParams(stream, next) === 'rejected';

/** Combines the stream's fate with what the runners do about changed sources. */
function outcomeOf(
  stream: Stream,
  next: ServiceDefinition,
  sources: ChangedSources & { readonly reserved: ReadonlySet<number> },
  offers: Registry['offers'],
): Outcome | undefined {
  const { code, service, upstreams } = stream;
  const fate = fateOf(stream, service.definition, next);
  if (fate === 'missesPosts') return 'pushed';
  if (fate === 'otherKind' || (stream.command?.isWaiting === false && fate.outdated.length > 0)) return 'commands';
  if (next.kind === 'command' && service.definition.kind !== 'command') return 'notCommands';
  if (stream.isPushed && !next.push) {
    const hasProvider = next.providers !== 'dynamic' || sources.reserved.has(code) || offers.of(code).length > 0;
    return hasProvider ? 'moved' : 'unpushed';
  }
  if (fate.outdated.length > 0) return 'moved';
  if (upstreams.length === 0) return undefined;
  const hasPlainProvider = upstreams.some(
    ({ provider }) => !provider.runsSources && !service.placement?.isRemote(provider),
  );
  if (hasPlainProvider && next.providers === 'dynamic' && sources.reserved.has(code)) return 'moved';
  if (!hasPlainProvider && sources.removed.has(code)) return 'sourceless';
  if (sources.outdated.has(code) && judgeParams(stream, next) !== 'same') return 'params';
  if (sources.outdated.has(code) && stream.isTable && stream.history!.hasValues && sendsOnlyChanges(stream))
    return 'emptied';
  return fate.mustFetch || sources.restarted.has(code) ? 'restarted' : undefined;
}
