import type { Peer } from '../../peers/peer.js';
import type { QueueEntry } from '../../queues/index.js';
import type { Service } from '../../streams/services.js';
import type { Stream } from '../../streams/stream.js';
import type { AdminContext } from '../context.js';
import { dateOf, paramsText } from '../query/column.js';
import type { Moment } from '../query/list.js';
import { bytesText, counted, shortName } from '../words.js';

/** Most troubles of one answer, the worst ones. */
export const MAX_TROUBLES = 100;
/** A request that waits for so long for its first answer is one that nobody answers, ms. */
const UNANSWERED_AFTER = 5000;
/** For so long it is told that a subscriber lost something which has caught up, ms. */
const LOSS_SHOWN = 60_000;

/** The kinds of troubles, the worst first. */
const kinds = ['store', 'node', 'stale', 'unserved', 'unanswered', 'away', 'behind', 'unread', 'dead'] as const;
export type TroubleKind = (typeof kinds)[number];

/** Something that is wrong, in words, with what it hits and what can be done. */
export interface Trouble {
  readonly kind: TroubleKind;
  readonly text: string;
  /** Milliseconds since 1970; 0: nobody knows. */
  readonly since: number;
  /** Subscribers that it hits. */
  readonly subscribers: number;
  /** Messages of a queue that it hits. */
  readonly messages: number;
  readonly advice: string;
  /** The command that shows more, or does something about it. */
  readonly command: string;
  /** Finds the streams that have it in the view "streams". */
  readonly where?: string;
  /** What it is about, for actions: a service code, a stream that is alone with it, a session, a group of a queue. */
  readonly code?: number;
  readonly line?: number;
  readonly session?: number;
  readonly group?: string;
  /** In a cluster: the node that has it. */
  readonly node?: string;
}

/** Keeps the worst troubles, and counts all. */
export class Worst {
  total = 0;
  private readonly kept: Trouble[] = [];

  add(trouble: Trouble): void {
    this.total++;
    this.kept.push(trouble);
    if (this.kept.length >= 2 * MAX_TROUBLES) this.cut();
  }

  private cut(): void {
    this.kept.sort(
      (a, b) =>
        kinds.indexOf(a.kind) - kinds.indexOf(b.kind) ||
        b.subscribers - a.subscribers ||
        b.messages - a.messages ||
        a.since - b.since,
    );
    this.kept.splice(MAX_TROUBLES);
  }

  get items(): readonly Trouble[] {
    this.cut();
    return this.kept;
  }
}

/** What was found by going through everything. */
export interface Findings {
  readonly troubles: readonly Trouble[];
  readonly total: number;
  /** Streams whose provider is silent or gone. */
  readonly stale: number;
  /** Requests that wait as nobody provides what they ask for. */
  readonly unserved: number;
  /** Sessions for which responses wait. */
  readonly behind: number;
}

/** Looks for everything that is wrong, in turns with the work of the dispatcher. */
export async function findTroubles(dispatcher: AdminContext, at: Moment): Promise<Findings> {
  const worst = new Worst();
  const { refusal } = dispatcher.queues.committer;
  if (refusal !== undefined) worst.add(storeTrouble(refusal));
  const streams = await addStreams(dispatcher, worst, at);
  addAbsent(dispatcher, worst);
  const behind = await addSessions(dispatcher, worst, at);
  await addQueues(dispatcher, worst, at);
  return { troubles: worst.items, total: worst.total, ...streams, behind };
}

function storeTrouble({ code, message }: { readonly code: string; readonly message: string }): Trouble {
  return {
    kind: 'store',
    text: `the store of the queues takes nothing: ${code} ${message}`.trimEnd(),
    since: 0,
    subscribers: 0,
    messages: 0,
    advice: 'Publishers are refused until it writes again. Is the disk full, or read-only?',
    command: 'trunkline queues',
  };
}

type SourceTrouble = 'stale' | 'unserved' | 'unanswered';

/** Streams of one service that have the same trouble. */
class Source {
  streams = 0;
  subscribers = 0;
  /** The one that has it for longest. */
  private first: Stream | undefined = undefined;

  constructor(
    readonly kind: SourceTrouble,
    private readonly service: Service,
  ) {}

  add(stream: Stream): void {
    this.streams++;
    this.subscribers += stream.subscribers;
    if (this.first === undefined || stream.since < this.first.since) this.first = stream;
  }

  trouble(at: Moment): Trouble {
    const { kind, streams, subscribers, service } = this;
    const first = this.first!;
    const { code, line } = first;
    const params = first.params === '' ? '' : ` ${shortName(paramsText(first.params))}`;
    const { from, to } = service.definition;
    const name = `${shortName(service.definition.name)} (${streams === 1 || from === to ? code : `${from}-${to}`})`;
    const where = `${from === to ? `code == ${code}` : `code >= ${from} && code <= ${to}`} && status != "live"`;
    const one = streams === 1;
    const what = one ? `${name}${params}` : `${counted(streams, 'stream')} of ${name}`;
    const common = {
      kind,
      since: dateOf(first.since, at),
      subscribers,
      messages: 0,
      where,
      code,
      ...(one && { line }),
    };
    const command = `trunkline streams --where '${where}'`;
    if (kind === 'unserved') {
      const text = `${what}: no provider`;
      return { ...common, text, command, advice: `They are answered as soon as somebody provides ${code}.` };
    }
    if (kind === 'unanswered') {
      const provider = shortName(first.upstreams[0]?.provider.label ?? '');
      const text = `${what}: not answered${provider === '' ? '' : ` by ${provider}`}`;
      return { ...common, text, command, advice: 'The provider was asked, and is asked again. Is it busy?' };
    }
    const by = service.silent === '' ? '' : `: ${shortName(service.silent)}`;
    const text = `${what} ${one ? 'is' : 'are'} stale, ${first.reason}${by}`;
    const advice = 'Subscribers see old data until the provider is back or another one comes. It is asked by itself.';
    return { ...common, text, command, advice };
  }
}

/** A stream that comes from another node is counted there, and told here, too, for the subscribers that it hits. */
async function addStreams(
  { core, registry }: AdminContext,
  worst: Worst,
  at: Moment,
): Promise<Pick<Findings, 'stale' | 'unserved'>> {
  const counts = { stale: 0, unserved: 0 };
  let left = 0;
  for (const { totals } of registry.allServices()) left += totals.streams.stale + totals.streams.pending;
  if (left === 0) return counts;
  const sources = new Map<Service, Partial<Record<SourceTrouble, Source>>>();
  await core.background.each(registry.allStreams(), (stream) => {
    const { status, service } = stream;
    if (status === 'live') return false;
    const kind = troubleOf(stream, at.now);
    const isRelayed = service.placement?.isRemote(stream.upstreams[0]?.provider) === true;
    if ((kind === 'stale' || kind === 'unserved') && !isRelayed) counts[kind]++;
    if (kind !== undefined) {
      let ofService = sources.get(service);
      if (ofService === undefined) {
        ofService = {};
        sources.set(service, ofService);
      }
      ofService[kind] ??= new Source(kind, service);
      ofService[kind].add(stream);
    }
    return --left === 0;
  });
  for (const ofService of sources.values())
    for (const source of Object.values(ofService)) worst.add(source.trouble(at));
  return counts;
}

function troubleOf({ status, served, missing, since }: Stream, now: number): SourceTrouble | undefined {
  if (status === 'stale') return 'stale';
  if (!served || missing === 'NOT_PROVIDED') return 'unserved';
  return now - since >= UNANSWERED_AFTER ? 'unanswered' : undefined;
}

/** Static providers that are not connected. Another one may do their work meanwhile. */
function addAbsent({ statics }: AdminContext, worst: Worst): void {
  for (const { up, label } of statics.all()) {
    if (up) continue;
    worst.add({
      kind: 'away',
      text: `the provider ${shortName(label)} is not connected`,
      since: 0,
      subscribers: 0,
      messages: 0,
      advice: 'The dispatcher dials it again and again. Does it run, and does it listen there?',
      command: 'trunkline providers',
    });
  }
}

/** Returns how many sessions are behind. */
async function addSessions({ core, peers }: AdminContext, worst: Worst, at: Moment): Promise<number> {
  let behind = 0;
  await core.background.each(peers.values(), (peer) => {
    const { waitingBytes, lostAt } = peer;
    if (waitingBytes > 0) behind++;
    if (waitingBytes > 0 || (lostAt !== undefined && at.now - lostAt < LOSS_SHOWN)) {
      worst.add(slowSession(peer, waitingBytes, at));
    }
    return undefined;
  });
  return behind;
}

function slowSession(peer: Peer, waitingBytes: number, at: Moment): Trouble {
  const { id, lost, behindSince, lostAt } = peer;
  const waits = waitingBytes > 0 ? `: ${bytesText(waitingBytes)} wait` : ' was behind';
  return {
    kind: 'behind',
    text: `${shortName(peer.name)}${waitingBytes > 0 ? ' is behind' : ''}${waits}${lost > 0 ? `, ${counted(lost, 'response')} lost` : ''}`,
    since: dateOf(behindSince ?? lostAt ?? at.now, at),
    subscribers: 1,
    messages: 0,
    advice:
      'Its handlers or its connection are too slow: a filter or the return handler "latest" leaves it less to do.',
    command: `trunkline session ${id}`,
    session: id,
  };
}

/** Groups for which messages wait and nobody reads, and dead letters. */
async function addQueues({ core, queues }: AdminContext, worst: Worst, at: Moment): Promise<void> {
  const deadLetters = new Set([...queues.all()].map(({ declaration }) => declaration.options.deadLetter));
  const troubled: QueueEntry[] = [];
  await core.background.each(queues.all(), (entry) => {
    const { queue, declaration } = entry;
    const left = [...queue.groups.values()].some(
      ({ members, paused, waitingCount }) => (paused || members.length === 0) && waitingCount > 0,
    );
    if (left || (queue.depth > 0 && deadLetters.has(declaration.code))) troubled.push(entry);
    return undefined;
  });
  for (const { queue, declaration } of troubled.slice(0, MAX_TROUBLES)) {
    const { code } = declaration;
    const oldest = await queue.chunks.oldest().catch(() => undefined);
    const since = oldest === undefined ? 0 : Math.round(at.date - Math.max(0, queue.time() - oldest));
    const name = `${shortName(declaration.name)} (${code})`;
    const common = { since, subscribers: 0, code };
    if (deadLetters.has(code) && queue.depth > 0) {
      worst.add({
        ...common,
        kind: 'dead',
        text: `${counted(queue.depth, 'dead letter')} in ${name}`,
        messages: queue.depth,
        advice: 'No consumer could handle them: each says why in its attributes.',
        command: `trunkline peek ${code}`,
      });
    }
    for (const { name: group, members, paused, waitingCount } of queue.groups.values()) {
      if ((members.length > 0 && !paused) || waitingCount === 0) continue;
      const what = paused
        ? `the group ${shortName(group)} is paused`
        : `nobody reads for the group ${shortName(group)}`;
      const quoted = /^[\w.-]+$/.test(group) ? group : `'${shortName(group).replaceAll("'", `'\\''`)}'`;
      worst.add({
        ...common,
        kind: 'unread',
        text: `${name}: ${what}, ${counted(waitingCount, 'message waits', 'messages wait')}`,
        messages: waitingCount,
        advice: paused ? 'Its consumers get nothing until it is resumed.' : 'What waits is kept for its next consumer.',
        command: `trunkline ${paused ? 'resume' : 'consume'} ${code} --group ${quoted}`,
        group,
      });
    }
  }
}
