import { dateOf, type Moment } from '../../core/columns.js';
import { hasOnlyCalls } from '../../streams/answers/call-rules.js';
import { OVERLOAD_REMEDIES } from '../../streams/outcomes/overload.js';
import { UNANSWERED_AFTER } from '../../streams/outcomes/request-progress.js';
import type { Service } from '../../streams/services.js';
import { overdueOf } from '../../streams/status/notices.js';
import { SLOW_LINK } from '../../streams/status/source-health.js';
import { onlyAwaitsState } from '../../streams/status/state-wait.js';
import type { Stream } from '../../streams/stream.js';
import type { AdminContext } from '../context.js';
import { counted, listText, shortName } from '../words.js';
import type { Trouble } from './problems.js';
import { shownParams } from './shown-params.js';

/** Time after a completed call for which its service counts as answering, in milliseconds. */
const ANSWERING_FOR = 300_000;
/** Maximum number of services in the filter that selects the affected streams. With more, it selects all services. */
const MAX_SELECTED = 20;

/** The kinds of stream problems, most severe first. */
const kinds = ['stale', 'unanswered', 'unserved'] as const;
type StreamProblemKind = (typeof kinds)[number];

export interface CodeRange {
  readonly name: string;
  readonly from: number;
  readonly to: number;
}

interface ExampleStream extends Pick<Stream, 'code' | 'line' | 'reason' | 'isSourceStale'> {
  readonly params: string;
  /** Unix time in milliseconds. */
  readonly since: number;
  /** Set if a built-in source serves the stream. */
  readonly source?: 'paused' | 'running' | undefined;
}

/** The streams that have a problem for the same reason. Nodes exchange this as JSON. */
export interface AffectedStreams {
  /** The label of the provider that is the cause, or an empty string. */
  readonly provider: string;
  /** Whether another node owns the streams. That node has the same problem unless it is unreachable. */
  readonly isRelayed: boolean;
  subscribers: number;
  readonly counts: Record<StreamProblemKind, number>;
  /** Number of unanswered streams that are calls of a service that answers others. */
  slowCalls: number;
  /** Number of unanswered streams that wait in the request queue of a responsive provider. */
  queued: number;
  /** Only streams of one provider can belong to several services. */
  readonly services: CodeRange[];
  /** Of each kind, the stream that has had the problem longest. */
  readonly first: Partial<Record<StreamProblemKind, ExampleStream>>;
}

/** The provider that a service lost last, and when, as Unix time in milliseconds. */
export type LostProvider = readonly [service: number, label: string, date: number];

export interface StreamFindings {
  readonly streams: readonly AffectedStreams[];
  readonly lostProviders: readonly LostProvider[];
  /** Number of streams whose provider is unresponsive or disconnected. */
  readonly stale: number;
  /** Number of streams that are waiting for a provider. */
  readonly unserved: number;
}

export const kindOf = ({ counts }: AffectedStreams): StreamProblemKind => kinds.find((kind) => counts[kind] > 0)!;
export const isSourceOutage = ({ first }: AffectedStreams): boolean => first.stale?.isSourceStale === true;

export function noStreams(provider: string, isRelayed: boolean): AffectedStreams {
  const counts = { stale: 0, unanswered: 0, unserved: 0 };
  return { provider, isRelayed, subscribers: 0, counts, services: [], first: {}, slowCalls: 0, queued: 0 };
}

/** Adds the streams of `more` to `sum`. */
export function addStreams(sum: AffectedStreams, more: AffectedStreams): void {
  sum.subscribers += more.subscribers;
  sum.slowCalls += more.slowCalls;
  sum.queued += more.queued;
  const known = new Set(sum.services.map(({ from }) => from));
  for (const range of more.services) if (!known.has(range.from)) sum.services.push(range);
  for (const kind of kinds) {
    sum.counts[kind] += more.counts[kind];
    const first = more.first[kind];
    if (first !== undefined && first.since < (sum.first[kind]?.since ?? Infinity)) sum.first[kind] = first;
  }
}

export function streamProblem(affected: AffectedStreams): Trouble {
  const { counts, subscribers, services } = affected;
  const kind = kindOf(affected);
  const first = affected.first[kind]!;
  const { code, line, params, since } = first;
  const others = counts.stale + counts.unanswered + counts.unserved - counts[kind];
  const one = counts[kind] === 1 && others === 0;
  const names = services.map(({ name, from, to }) => `${name} (${one ? code : from === to ? from : `${from}-${to}`})`);
  const what = one ? `${names[0]} ${params}`.trimEnd() : `${counted(counts[kind], 'stream')} of ${listText(names)}`;
  const { text, ...remedy } = describe(affected, first, what);
  const where = selectionOf(services);
  return {
    kind,
    text: others === 0 ? text : `${text}; ${counted(others, 'more stream waits', 'more streams wait')} for it`,
    since,
    subscribers,
    messages: 0,
    where,
    command: `trunkline streams --where '${where}'`,
    ...remedy,
    ...(services.length === 1 && { code }),
    ...(one && { line }),
  };
}

function describe(
  affected: AffectedStreams,
  first: ExampleStream,
  what: string,
): Pick<Trouble, 'text' | 'advice' | 'severity'> {
  const kind = kindOf(affected);
  const provider = shortName(affected.provider);
  if (kind === 'unserved') {
    const which = affected.services.length === 1 ? `service ${first.code}` : 'these services';
    const advice = `Start a provider for ${which}. Waiting subscribers are then served automatically.`;
    return { text: `${what}: no provider`, advice };
  }
  if (kind === 'unanswered') {
    const advice =
      'The dispatcher keeps retrying the request. Check whether the provider is overloaded, and set "deadline" if its handler can hang.';
    const { queued } = affected;
    const cause = queued === 0 ? '' : `; ${counted(queued, 'request waits', 'requests wait')} in its request queue`;
    // Long calls may be normal. If their callers give up, the service is listed as failing.
    const isSlow = affected.slowCalls === affected.counts.unanswered + affected.counts.unserved;
    return {
      text: `${what}: no response${provider === '' ? '' : ` from ${provider}`}${cause}${first.reason === '' ? '' : `; ${first.reason}`}`,
      advice: queued === 0 ? advice : OVERLOAD_REMEDIES,
      ...(isSlow && { severity: 'info' }),
    };
  }
  const text = `${what} ${affected.counts.stale === 1 ? 'is' : 'are'} stale, ${first.reason}`;
  if (first.isSourceStale) return { text, advice: sourceAdvice(first), severity: 'warning' };
  const advice =
    'Subscribers see stale data until a provider is available. The dispatcher then resubscribes automatically.';
  return { text: provider === '' ? text : `${text}: ${provider}`, advice };
}

function sourceAdvice({ source, code, reason, params }: ExampleStream): string {
  if (reason === SLOW_LINK)
    return 'The streams carry more data than the link. Give it more bandwidth, or set "delta" on services with large values.';
  if (source === 'paused')
    return `The source waits as long as the server has asked. If this recurs, lower its "budget". To end the pause now, run trunkline resume-source ${code}.`;
  if (source === 'running')
    return `The source keeps trying. If the system behind it works, correct the source's options, and test them with trunkline sources --try ${code}${params === '' ? '' : ", giving the stream's params in --params"}.`;
  return 'The provider is connected, but its source is unavailable. The streams become live when the source recovers.';
}

/** Returns a filter for the streams of these services that are not live. */
function selectionOf(ranges: readonly CodeRange[]): string {
  const notLive = 'status != "live"';
  if (ranges.length > MAX_SELECTED) return notLive;
  const codes = ranges.map(({ from, to }) => (from === to ? `code == ${from}` : `code >= ${from} && code <= ${to}`));
  return `${codes.length === 1 ? codes[0] : `(${codes.join(' || ')})`} && ${notLive}`;
}

function isSlowCall(stream: Stream): boolean {
  const { core, totals } = stream.service;
  const since = core.roughNow() - ANSWERING_FOR;
  return totals.completedAt > since && totals.timedOutAt <= since && hasOnlyCalls(stream);
}

/** Collects the streams of one cause on this node. */
class StreamGroup {
  private readonly affected: AffectedStreams;
  private readonly services = new Set<Service>();
  private readonly first = new Map<StreamProblemKind, Stream>();

  constructor(provider: string, isRelayed: boolean) {
    this.affected = noStreams(provider, isRelayed);
  }

  add(kind: StreamProblemKind, stream: Stream): void {
    this.affected.counts[kind]++;
    if (kind === 'unanswered' && isSlowCall(stream)) this.affected.slowCalls++;
    if (kind === 'unanswered' && stream.upstreams[0]?.awaitsWindow) this.affected.queued++;
    this.affected.subscribers += stream.subscribers;
    this.services.add(stream.service);
    if (stream.since < (this.first.get(kind)?.since ?? Infinity)) this.first.set(kind, stream);
  }

  finish(at: Moment, runners: AdminContext['sourceRunners']): AffectedStreams {
    const { services, first } = this.affected;
    for (const { definition } of this.services) {
      services.push({ name: shortName(definition.name), from: definition.from, to: definition.to });
    }
    for (const [kind, stream] of this.first) {
      const { code, line, isSourceStale, since } = stream;
      const reason = stream.reason || (overdueOf(stream) ?? '');
      const shown = stream.params === '' ? '' : shortName(shownParams(stream));
      const source = runners?.hasSource(code) ? (runners.pauses.remaining(code) > 0 ? 'paused' : 'running') : undefined;
      first[kind] = { code, line, reason, isSourceStale, params: shown, since: dateOf(since, at), source };
    }
    return this.affected;
  }
}

/**
 * Finds the streams that are stale, unanswered or without a provider. All streams that one provider fails form one
 * group, and the others one per service and kind. A stream that another node owns is listed but not counted, because
 * its owner counts it.
 */
export async function findStreamProblems(
  { core, registry, cluster, sourceRunners }: AdminContext,
  at: Moment,
): Promise<StreamFindings> {
  const counts = { stale: 0, unserved: 0 };
  const groups = new Map<string, StreamGroup>();
  const nodeLabels = new Set(cluster?.nodes().map(({ node }) => `node ${node}`));
  let left = 0;
  const lostProviders: LostProvider[] = [];
  for (const { totals, definition, lostProvider, lostProviderAt } of registry.allServices()) {
    left += totals.streams.stale + totals.streams.pending;
    if (lostProvider !== '') lostProviders.push([definition.from, lostProvider, dateOf(lostProviderAt, at)]);
  }
  const visit = (stream: Stream) => {
    const { status, service } = stream;
    if (status === 'live') return false;
    const kind = problemKindOf(stream, at.now);
    const { placement } = service;
    if ((kind === 'stale' || kind === 'unserved') && !placement?.isRemote(stream.upstreams[0]?.provider))
      counts[kind]++;
    if (kind !== undefined) {
      const isRelayed = placement?.isHere(stream.code, stream.params) === false;
      const label = providerOf(kind, stream);
      // A node that has taken over a stale stream knows only the previous owner, and not the provider that failed.
      const provider = !isRelayed && nodeLabels.has(label) ? '' : label;
      const byService = [kind, service.definition.from, stream.isSourceStale, isRelayed, provider];
      const key = provider === '' || isRelayed ? byService.join() : provider;
      if (!groups.has(key)) groups.set(key, new StreamGroup(provider, isRelayed));
      groups.get(key)!.add(kind, stream);
    }
    return --left === 0;
  };
  if (left > 0) await core.background.each(registry.allStreams(), visit);
  return { streams: [...groups.values()].map((group) => group.finish(at, sourceRunners)), lostProviders, ...counts };
}

/** A stream that waits for its state is listed with its service, and only once the wait is too long. */
function problemKindOf(stream: Stream, now: number): StreamProblemKind | undefined {
  const { status, served, run, missing, since } = stream;
  if (onlyAwaitsState(stream)) return undefined;
  if (status === 'stale') return 'stale';
  if (!(served || run?.isWaiting) || missing === 'NOT_PROVIDED') return 'unserved';
  return now - since >= UNANSWERED_AFTER ? 'unanswered' : undefined;
}

/** Returns the label of the provider that causes a stream's problem, or an empty string. */
function providerOf(kind: StreamProblemKind, { service, upstreams, isSourceStale }: Stream): string {
  if (isSourceStale) return '';
  if (kind === 'unserved') return service.totals.streams.stale > 0 && upstreams.length === 0 ? service.silent : '';
  return upstreams[0]?.provider.label ?? service.silent;
}
