import { isNewerGeneration } from '@trunkline/proto/internal';
import type { EndEvent, GapEvent, StatusEvent } from '@trunkline/subscriber/core';
import type { Ending } from '../../../../dispatcher/dist/providers/upstream.js';
import type { Handle, SeenMessage, Segment } from '../handle.js';
import type { Entry, StreamLedger } from '../ledger.js';
import type { Run } from '../provider-role.js';
import { type Body, FINAL_CODES, REFUSED_PARAMS } from '../scenario.js';
import { Checker } from './checker.js';

/** Checks that every request is answered once per session, and that a refused request stays ended. */
export class Answers extends Checker {
  readonly name = 'answers';
  readonly rules = '2';
  private readonly answered = new Map<Handle, number>();

  override accepted(handle: Handle): void {
    const { losses } = handle;
    this.check(
      handle.options.text !== REFUSED_PARAMS.text,
      () => `${handle}: accepted although the provider refuses these params`,
    );
    this.check(this.answered.get(handle) !== losses, () => `${handle}: accepted twice in one session`);
    this.check(handle.ended === undefined, () => `${handle}: accepted after its end`);
    this.answered.set(handle, losses);
  }

  override end(handle: Handle, end: EndEvent): void {
    this.check(this.answered.get(handle) !== -1, () => `${handle}: ended twice`);
    this.answered.set(handle, -1);
    if (handle.refused) {
      const { text, mode } = handle.options;
      const clash = mode === 'group' && end.code === 'OVERFLOW_NOT_ALLOWED';
      const forbidden = this.sim.access.roleOf(handle.owner).forbidden.includes(handle.options.code);
      const expected =
        text === REFUSED_PARAMS.text || clash || this.sim.reloads > 0 || (forbidden && end.code === 'FORBIDDEN');
      this.check(expected, () => `${handle}: refused with ${end.code} ${end.message}`);
    }
  }

  override quiet(): void {
    for (const handle of this.sim.handles) {
      this.check(this.answered.has(handle), () => `${handle}: never answered`);
    }
  }
}

/** Checks that no handler is called after a subscription has been unsubscribed or has ended. */
export class Silence extends Checker {
  readonly name = 'silence';
  readonly rules = '8';

  override message(handle: Handle): void {
    this.check(!handle.left, () => `${handle}: a message after unsubscribe`);
    this.check(handle.ended === undefined, () => `${handle}: a message after the end`);
  }

  override status(handle: Handle, { state }: StatusEvent): void {
    // The last status precedes the `end` event, also if the application has unsubscribed.
    if (state === 'ended' && handle.ended === undefined) return;
    this.check(!handle.left && handle.ended === undefined, () => `${handle}: a status after the end`);
  }

  override gap(handle: Handle): void {
    this.check(!handle.left && handle.ended === undefined, () => `${handle}: a gap after the end`);
  }
}

/** Checks that each response belongs to the subscription's stream and to a generation that was announced before. */
export class Generations extends Checker {
  readonly name = 'generations';
  readonly rules = '1, 7';

  override message(handle: Handle, segment: Segment, { body, generation, snapshot }: SeenMessage): void {
    const { code, text } = handle.options;
    this.check(body.c === code && body.q === text, () => `${handle}: got a response of ${body.c} ${body.q}`);
    this.check(generation === body.g, () => `${handle}: generation ${generation} in the header, ${body.g} in the body`);
    if (segment.damaged || snapshot || this.joins(code)) return;
    this.check(segment.reported.has(generation), () => `${handle}: generation ${generation} was not announced`);
    const late = isNewerGeneration(segment.generation, generation) && handle.options.overflow !== 'latest';
    this.check(!late, () => `${handle}: generation ${generation} after ${segment.generation}`);
  }

  /** Whether several providers may serve the code at once, in which case their generations interleave. */
  private joins(code: number): boolean {
    return this.sim.reloads > 0 || this.sim.dispatcher?.registry.service(code)?.sendHandler.joins !== undefined;
  }

  override status(handle: Handle, { state, generation }: StatusEvent): void {
    const { segment } = handle;
    if (segment === undefined || state === 'disconnected' || state === 'ended') return;
    if (!segment.damaged && !this.joins(handle.options.code)) {
      const older = isNewerGeneration(segment.generation, generation);
      this.check(!older, () => `${handle}: generation ${generation} was announced after ${segment.generation}`);
    }
    segment.generation = generation;
    segment.reported.add(generation);
  }

  override dark(): void {
    for (const handle of this.sim.handles) {
      const { state } = handle.subscription;
      // A subscription that was resent meanwhile is pending instead of stale.
      this.check(state !== 'live', () => `${handle}: live while all providers are down`);
    }
  }

  override quiet(): void {
    for (const handle of this.sim.handles) {
      const { state } = handle.subscription;
      this.check(state === 'live', () => `${handle}: ${state} after the system recovered`);
    }
  }
}

/** Checks that END and FINAL end a stream for all subscribers, and that nothing else ends a stream. */
export class Ends extends Checker {
  readonly name = 'ends';
  readonly rules = '10';
  /** Time at which a provider last completed each stream. */
  private readonly completed = new Map<string, number>();
  private readonly reported = new Map<string, number>();

  override runOver(run: Run): void {
    if (run.ended || FINAL_CODES.includes(run.code)) {
      this.completed.set(`${run.code} ${run.text}`, this.sim.world.now);
    }
  }

  override streamEnded({ stream, born }: StreamLedger, { code }: Ending): void {
    const identity = `${stream.code} ${stream.params}`;
    this.reported.set(identity, this.sim.world.now);
    if (code !== 'COMPLETED' && code !== 'EXITED') return;
    const at = this.completed.get(identity) ?? -1;
    // A stream that has asked no provider replays the outcome of an earlier run for a resend (M-185).
    this.check(
      at >= (stream.wasRequested ? born : 0),
      () => `${identity}: the stream completed, but no provider completed it`,
    );
  }

  override end(handle: Handle, { code, message }: EndEvent): void {
    const { options, since } = handle;
    if (code === 'CLOSED' || handle.refused) return;
    if (code === 'ABORTED' && handle.aborter?.signal.aborted) return;
    if (code === 'COMPLETED' || code === 'EXITED') {
      const at = this.reported.get(`${options.code} ${options.text}`) ?? -1;
      this.check(at >= since, () => `${handle}: completed, but its stream did not complete`);
    } else {
      // A refusal that is queued behind messages is reported as a plain end if the client unsubscribes meanwhile.
      const removed = code === 'SERVICE_REMOVED' || code === 'UNKNOWN_SERVICE';
      const expected =
        (removed && this.sim.reloads > 0) || (code === 'REFUSED' && options.text === REFUSED_PARAMS.text);
      this.check(expected, () => `${handle}: ended with ${code} ${message}`);
    }
  }

  override callSettled(code: number, text: string, failure: string | undefined, body: Body | undefined): void {
    const expected = ['TIMEOUT', 'ABORTED', 'CLOSED', 'COMPLETED', 'SERVICE_REMOVED', 'UNKNOWN_SERVICE'];
    this.check(failure === undefined || expected.includes(failure), () => `request of ${code} failed with ${failure}`);
    const right = body === undefined || (body.c === code && body.q === text);
    this.check(right, () => `request of ${code} ${text} was answered for ${body?.c} ${body?.q}`);
  }

  override quiet(): void {
    const { dispatcher } = this.sim;
    for (const handle of this.sim.handles) {
      const { segment, options } = handle;
      const stream = segment?.ledger?.stream;
      const known = stream !== undefined && dispatcher?.core.lines.get(stream.line) === stream;
      this.check(known, () => `${handle}: its stream ended without an end event`);
      this.check(!FINAL_CODES.includes(options.code), () => `${handle}: still open after a final response`);
    }
  }
}

/** After a `skipped` gap, a response may be missing if a newer one has the same key (PROTOCOL.md §49). */
function mayBeSkipped(handle: Handle, { keeps, entries }: StreamLedger, { sequence, key }: Entry): boolean {
  const holdsState = keeps.some(({ keep }) => keep.mode === 'last' || keep.mode === 'lastPerKey');
  const isReplaced = () => entries.slice(sequence).some((later) => later.key === key && handle.matches(later.body));
  return handle.skipped > 0 && holdsState && isReplaced();
}

/** Checks that responses arrive in order, without duplicates, and that every missing response is reported in a GAP. */
export class Sequences extends Checker {
  readonly name = 'sequences';
  readonly rules = '9, 11';
  /** Sequence numbers of the live responses that each group has received. */
  private readonly groups = new Map<string, Set<number>>();
  /** Processes that have been members of each group, by lane. */
  private readonly owners = new Map<string, Set<string>>();

  /** Sequence number of each stream at the end of the fault phase. */
  private calm = new Map<StreamLedger, number>();

  override converged(): void {
    // Responses after this point are checked once the providers have stopped.
    if (this.sim.silent) return;
    this.calm = new Map();
    for (const { segment } of this.sim.handles) {
      if (segment?.ledger !== undefined) this.calm.set(segment.ledger, segment.ledger.sequence);
    }
  }

  override accepted(handle: Handle, segment: Segment): void {
    const before = handle.segments.at(-2);
    for (const other of this.sim.handles) {
      if (other === handle || other.owner !== handle.owner || other.laneKey !== handle.laneKey) continue;
      segment.shared = true;
      if (other.segment !== undefined) other.segment.shared = true;
    }
    const { ledger, joined } = segment;
    const divided = this.hasPartners(handle);
    if (!segment.event.resumed || ledger === undefined || segment.damaged) return;
    // Rule 9: a resume never spans two epochs, and reports a gap if the history no longer reaches back far enough.
    const from = before?.epoch ?? '';
    if (before !== undefined) this.check(from === segment.epoch, () => `${handle}: resumed another history`);
    const kept = ledger.keptAt(joined, segment.before);
    const keep = ledger.keeps.findLast(({ from }) => from <= joined)?.keep.mode;
    if (kept === undefined || keep !== 'ring' || !segment.event.snapshot || divided) return;
    // Responses from before the previous join are not part of this resume.
    const since = Math.max(segment.before, before?.joined ?? 0);
    // M-113: a response that a newer one for its key has replaced is not lost.
    const conflates = handle.options.mode === 'latest' || handle.options.overflow === 'latest';
    for (const entry of ledger.entries.slice(since, joined)) {
      const newer = () => ledger.entries.slice(entry.sequence, joined).some(({ key }) => key === entry.key);
      const reported = handle.segments.some((each) => each.wasReportedLost(entry.sequence));
      const there = kept.includes(entry) || !handle.matches(entry.body) || reported || (conflates && newer());
      this.check(there, () => `${handle}: resumed after ${since}, but ${entry.sequence} is not retained`);
    }
  }

  /** Whether other group members may have received some of the responses. */
  private hasPartners({ laneKey, owner, options }: Handle): boolean {
    if (options.mode !== 'group') return false;
    const owners = this.owners.get(laneKey) ?? new Set();
    this.owners.set(laneKey, owners.add(owner));
    return owners.size > 1;
  }

  override message(handle: Handle, segment: Segment, seen: SeenMessage): void {
    const { sequence, snapshot, key, body } = seen;
    const last = segment.delivered.at(-1);
    segment.delivered.push({ sequence, snapshot, key });
    if (segment.damaged) return;
    const { mode, overflow } = handle.options;
    this.check(handle.matches(body), () => `${handle}: received ${JSON.stringify(body)}, which its filter excludes`);
    this.check(!segment.seen.has(sequence), () => `${handle}: ${sequence} twice`);
    segment.seen.add(sequence);
    // With delayed delivery, the subscriber resumes from its position but may already have some later responses.
    if (mode === 'latest') {
      const had = handle.segments.some(
        (each) => each !== segment && each.epoch === segment.epoch && each.seen.has(sequence),
      );
      this.check(!had, () => `${handle}: ${sequence} again in another session`);
      this.neverBack(handle, segment, seen);
    } else if (segment.event.resumed && segment.before > 0) {
      this.check(sequence > segment.before, () => `${handle}: ${sequence} again after a resume at ${segment.before}`);
    }
    this.stamped(handle, segment, seen);
    // A response that conflation delayed in the previous session still arrives, even if the subscriber never saw that
    // session open.
    const before = handle.segments.at(-2);
    const delayed = mode === 'latest' && (before === undefined ? handle.losses > 0 : before.epoch === segment.epoch);
    if (snapshot) this.kept(handle, segment, sequence);
    else {
      segment.live = true;
      this.check(
        delayed || sequence > segment.joined,
        () => `${handle}: ${sequence} live, joined at ${segment.joined}`,
      );
      if (mode === 'group') this.grouped(handle, segment, sequence);
    }
    const ordered = mode !== 'latest' || snapshot || (last?.snapshot === true && !delayed);
    const older = ordered ? last : segment.delivered.findLast((each) => each.key === key && each.sequence !== sequence);
    this.check(
      older === undefined || older.sequence < sequence,
      () => `${handle}: ${sequence} after ${older?.sequence}`,
    );
    if (mode === 'broadcast' && overflow !== 'latest' && !snapshot && segment.missed === 0) {
      this.nothingBetween(handle, segment, sequence);
    }
  }

  /**
   * Checks that a subscriber that resumes a conflated stream never receives an older value of a key after a newer
   * value.
   */
  private neverBack(handle: Handle, { epoch }: Segment, { sequence, key }: SeenMessage): void {
    const former = handle.segments.at(-2);
    if (former?.epoch !== epoch || former.damaged) return;
    const newer = former.delivered.find((each) => each.key === key && each.sequence > sequence);
    this.check(newer === undefined, () => `${handle}: ${sequence} of the key ${key} after ${newer?.sequence}`);
  }

  /** Checks that a received response is the response to which the dispatcher assigned this sequence number. */
  private stamped(handle: Handle, { ledger }: Segment, { sequence, body }: SeenMessage): void {
    const entry = ledger?.entries[sequence - 1];
    if (ledger === undefined) return;
    const same = entry?.body.s === body.s && entry.body.n === body.n;
    this.check(
      same,
      () => `${handle}: ${sequence} differs from the response that the dispatcher received: ${JSON.stringify(body)}`,
    );
  }

  private kept(handle: Handle, segment: Segment, sequence: number): void {
    const { ledger, joined, event } = segment;
    this.check(event.snapshot && !segment.live, () => `${handle}: snapshot ${sequence} after live responses`);
    this.check(sequence <= joined, () => `${handle}: snapshot ${sequence}, joined at ${joined}`);
    const kept = ledger?.keptAt(joined, 0);
    const known = kept === undefined || kept.some((entry) => entry.sequence === sequence);
    this.check(known, () => `${handle}: snapshot response ${sequence} is not retained`);
  }

  private nothingBetween(handle: Handle, segment: Segment, sequence: number): void {
    const { ledger } = segment;
    if (ledger === undefined) return;
    for (let missing = segment.cursor + 1; missing < sequence; missing++) {
      const entry = ledger.entries[missing - 1]!;
      const isDue = handle.matches(entry.body) && !mayBeSkipped(handle, ledger, entry);
      this.check(!isDue, () => `${handle}: ${sequence} without ${missing} and no GAP`);
    }
    segment.cursor = sequence;
  }

  private grouped(handle: Handle, segment: Segment, sequence: number): void {
    const name = `${segment.epoch} ${handle.filterText} ${handle.options.group}`;
    let taken = this.groups.get(name);
    if (taken === undefined) {
      taken = new Set();
      this.groups.set(name, taken);
    }
    // Equal subscriptions of one process count as one group member.
    if (!segment.shared)
      this.check(!taken.has(sequence), () => `${handle}: ${sequence} was also delivered to another group member`);
    taken.add(sequence);
  }

  override gap(handle: Handle, gap: GapEvent): void {
    const { segment } = handle;
    if (segment === undefined) return;
    if (gap.reason === 'overflow') {
      const { overflow } = handle.options;
      const lossless = overflow === 'block' || overflow === 'disconnect';
      this.check(!lossless || segment.damaged || segment.shared, () => `${handle}: a GAP of ${gap.count} for overflow`);
      segment.missed += gap.count;
      segment.gaps.push(gap);
      const { ledger, seen } = segment;
      if (ledger === undefined || segment.damaged || segment.shared) return;
      // The policy `latest` does not count the events that it replaces.
      const mayBeEvents = ledger.keeps.some(({ keep }) => keep.mode === 'none' || keep.mode === 'ring');
      if (gap.count === 0 && overflow === 'latest' && mayBeEvents) return;
      const possible = ledger.entries
        .slice(gap.first - 1, gap.last)
        .filter(({ sequence, body }) => handle.matches(body) && !seen.has(sequence));
      const right = gap.count > 0 && gap.count <= possible.length;
      this.check(
        right,
        () => `${handle}: a GAP of ${gap.count}, ${possible.length} of ${gap.first}-${gap.last} are missing`,
      );
    } else if (gap.reason === 'skipped') {
      const { mode, overflow } = handle.options;
      const maySkip = mode === 'latest' || (mode !== 'group' && overflow !== 'block' && overflow !== 'disconnect');
      this.check(maySkip, () => `${handle}: skipped ${gap.count} responses`);
      handle.skipped += gap.count || Number.POSITIVE_INFINITY;
    } else segment.historyGaps.push(gap);
  }

  override quiet(): void {
    for (const handle of this.sim.handles) {
      const { segment } = handle;
      if (segment?.ledger !== undefined && !segment.damaged) this.account(handle, segment);
    }
    const groups = new Map<string, Handle[]>();
    for (const handle of this.sim.handles) {
      if (handle.options.mode !== 'group') continue;
      groups.set(handle.laneKey, [...(groups.get(handle.laneKey) ?? []), handle]);
    }
    for (const group of groups.values()) this.shared(group);
  }

  /** Checks that every response after the fault phase reached one group member or was reported in a GAP. */
  private shared(group: readonly Handle[]): void {
    const [first] = group;
    const ledger = first?.segment?.ledger;
    if (first === undefined || ledger === undefined) return;
    const segments = group.map(({ segment }) => segment!);
    if (segments.some(({ damaged }) => damaged)) return;
    const since = Math.max(this.calm.get(ledger) ?? 0, ...segments.map(({ joined }) => joined));
    const absent = ledger.entries
      .slice(since)
      .filter(({ sequence, body }) => first.matches(body) && !segments.some(({ seen }) => seen.has(sequence)));
    const reported = absent.filter(({ sequence }) => segments.some((segment) => segment.wasReportedLost(sequence)));
    const conflates = group.some(({ options }) => options.overflow === 'latest');
    const [lost] = conflates ? [] : absent.filter((entry) => !reported.includes(entry));
    this.check(lost === undefined, () => `${first}: ${lost?.sequence} reached no group member`);
    const missed = segments.reduce((sum, segment) => sum + segment.missed, 0);
    const right = conflates || absent.length <= missed;
    this.check(
      right,
      () => `${first}: ${absent.length} responses reached no group member, but GAPs reported ${missed}`,
    );
  }

  /** Checks that every response was delivered, filtered, conflated or reported in a GAP, exactly once. */
  private account(handle: Handle, segment: Segment): void {
    const { ledger, joined, event, missed, seen } = segment;
    const { mode, overflow } = handle.options;
    if (ledger === undefined) return;
    if (mode === 'group') return;
    const live = ledger.entries.slice(joined).filter((entry) => handle.matches(entry.body));
    // A subscriber continues from its position even if it is told of a gap.
    const kept = event.snapshot ? ledger.keptAt(joined, segment.before) : [];
    if (kept === undefined) return;
    // A response that was reported lost in an earlier session need not be delivered.
    const former = handle.segments.filter((each) => each !== segment && each.epoch === segment.epoch);
    const wanted = ({ body, sequence }: Entry) =>
      handle.matches(body) && (seen.has(sequence) || !former.some((each) => each.wasReportedLost(sequence)));
    const due = [...kept.filter(wanted), ...live];
    const absent = due.filter(({ sequence }) => !seen.has(sequence));
    if (mode === 'latest' || overflow === 'latest') {
      this.conflated(handle, segment, due, absent);
      return;
    }
    const reported = absent.every(
      (entry) => segment.wasReportedLost(entry.sequence) || mayBeSkipped(handle, ledger, entry),
    );
    const right = absent.length >= missed && absent.length <= missed + handle.skipped && reported;
    this.check(
      right,
      () => `${handle}: ${absent.length} of ${due.length} responses are missing, but GAPs reported ${missed}`,
    );
  }

  /** Checks that each missing response was reported in a GAP or replaced by a newer response with the same key. */
  private conflated(handle: Handle, segment: Segment, due: readonly Entry[], absent: readonly Entry[]): void {
    const { missed, shared, ledger } = segment;
    // With delayed delivery, some responses may have arrived in the previous session, and the SDK drops duplicates.
    const had = handle.segments.filter((each) => each.ledger === ledger);
    const newest = new Map(due.map((entry) => [entry.key, entry.sequence]));
    const gone = [...newest].filter(([, sequence]) => !had.some(({ seen }) => seen.has(sequence)));
    const untold = gone.find(([, sequence]) => !segment.wasReportedLost(sequence));
    this.check(untold === undefined, () => `${handle}: newest of ${untold?.[0]}, ${untold?.[1]}, is missing`);
    const right = gone.length <= missed && (shared || missed <= absent.length);
    this.check(
      right,
      () =>
        `${handle}: ${absent.length} responses are missing, ${gone.length} of them the newest of their key; GAPs reported ${missed}`,
    );
  }
}
