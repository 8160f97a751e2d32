// The nine promises, as functions of the ledger.
import { RANGE_EDGE } from './deployments.js';
import { leaked } from './leaks.js';
import { append, type Entry, type EntryOf, type Ledger, type Problem } from './ledger.js';

/** The ways to break each promise. */
export const PROMISES = {
  lost: '1. Confirmed means kept',
  skipped: '2. A loss is reported',
  dropped: '2. A loss is reported',
  reordered: '2. A loss is reported',
  outdated: '3. Live means current',
  unserved: '4. Service returns by itself',
  failed: '4. Service returns by itself',
  blocked: '4. Service returns by itself',
  repeated: '5. Costs are bounded',
  oversubscribed: '5. Costs are bounded',
  overspent: '5. Costs are bounded',
  unlisted: '6. The problem list is true',
  blamed: '6. The problem list is true',
  lingering: '6. The problem list is true',
  restarted: '7. A command starts at most once',
  misreported: '7. A command starts at most once',
  premature: '8. The jobs of a key run in order',
  overtaken: '8. The jobs of a key run in order',
  leaked: '9. Only members are served',
} as const;

export interface Violation {
  readonly kind: keyof typeof PROMISES;
  readonly workload: string;
  readonly at: number;
  /** The earliest time of the cause, if that can precede `at`. */
  readonly since?: number;
  /** The end, if the violation has lasted beyond `at`. */
  readonly until?: number;
  /** The error of a failed operation, with one line per attempt. */
  readonly error?: string;
  /** A cost as a multiple of the normal one. */
  readonly factor?: number;
  readonly detail: string;
}

/** Added to each detection time, for the interval between messages and for a busy machine. */
export const SLACK_MS = 4000;
/** Every workload makes progress within this time while the system is calm. */
export const CALM_MS = 5000;

/** The workload whose callers always return to the same dispatcher, so that only an allowance excuses a second run. */
export const RESENT = 'kinds/resent-call';

export const LIST_EVERY_MS = 3000;
/** A stale stream is listed at once (console.md), but a node may wait 3 seconds for the others. */
const STALE_LISTED_MS = 3000;
/** Failing calls need 6 seconds to make up 10% of a minute, and are listed 20 seconds later (troubleshooting.md). */
const FAILING_LISTED_MS = 26_000;
/** A backlog is listed after a minute without a consumer, whose absence two samples must show (monitoring.md). */
export const UNATTENDED_LISTED_MS = 70_000;
/** A link's backlog takes a few seconds to build up, and is listed after two more. */
const LINK_LISTED_MS = 10_000;

export const seconds = (ms: number): string => (ms / 1000).toFixed(1);

const violation = (kind: Violation['kind'], entry: Entry, detail: string, at = entry.at): Violation => ({
  kind,
  workload: entry.workload,
  at,
  detail: `${entry.id} ${detail}`,
});

const isDone = (ledger: Ledger, job: Entry): boolean =>
  ledger.history(job).some(({ type }) => type === 'processed' || type === 'kept');

export function lost(ledger: Ledger): Violation[] {
  return ledger
    .all('confirmed')
    .filter((entry) => !isDone(ledger, entry))
    .map((entry) => violation('lost', entry, 'was confirmed, but never processed', ledger.dueTime(entry)));
}

function* skipped(ledger: Ledger, reader: EntryOf<'opened'>): Iterable<Violation> {
  if (reader.skips) return;
  const newest = new Map<string, number>();
  const all = new Set(reader.redelivers ? ledger.history(reader).map((entry) => 'n' in entry && entry.n) : []);
  const isFilled = (from: number, to: number): boolean => from === to || (all.has(from) && isFilled(from + 1, to));
  // Other readers may join anywhere.
  let isExcused = !reader.startsAtFirst;
  let [gapAt, statusAt] = [-Infinity, -Infinity];
  let notifiedAt = reader.at;
  let previous: EntryOf<'received'> | undefined;
  for (const entry of ledger.history(reader)) {
    if (entry.type === 'gap') [isExcused, gapAt] = [true, entry.at];
    const isNotice = entry.type === 'gap' || (reader.isValue && entry.type === 'status' && entry.state !== 'live');
    if (isNotice) notifiedAt = entry.at;
    if (entry.type === 'status') statusAt = entry.at;
    if (entry.type !== 'received') continue;
    const before = newest.get(entry.series) ?? 0;
    if (entry.n <= before) continue;
    // The gap for a hole within a snapshot precedes the whole snapshot.
    const isReplayed = reader.spansRuns && entry.time <= gapAt;
    // A value resumes with the newest one. The status of that interruption can overtake a slow reader's backlog.
    const isResumed = reader.isValue && statusAt >= (previous?.time ?? 0);
    if (!isFilled(before + 1, entry.n) && !isExcused && !isReplayed && !isResumed) {
      yield violation('skipped', entry, `received ${entry.n} after ${before} without a gap`);
    } else if (before > 0 && entry.n !== before + 1 && gapAt < entry.time - (reader.tickMs ?? Infinity)) {
      yield violation('skipped', entry, `received ${entry.n} after ${before}, and its last gap before ${entry.n - 1}`);
    }
    // The end of a series can be lost, so the reader must learn of the interruption, if only before a replay.
    if (previous !== undefined && previous.series !== entry.series && notifiedAt < previous.time) {
      yield violation('skipped', entry, 'received a new series without being told');
    }
    previous = entry;
    newest.set(entry.series, entry.n);
    isExcused = false;
  }
}

/** Returns the gaps, each of which needs an allowance that names its cause. */
function dropped(ledger: Ledger): Violation[] {
  const inRings = new Set(ledger.all('gap').filter((gap) => ledger.last('opened', gap)?.spansRuns));
  const firstMessage = (gap: Entry) => ledger.history(gap).find((entry) => entry.type === 'received');
  const isOnJoin = (gap: Entry) => ledger.history(gap).indexOf(gap) < ledger.history(gap).indexOf(firstMessage(gap)!);
  const holes = [...inRings].filter((gap) => !isOnJoin(gap));
  // A late reader whose snapshot spans a hole gets the gap that the connected readers got before.
  const isReplayed = (gap: EntryOf<'gap'>) =>
    inRings.has(gap) &&
    isOnJoin(gap) &&
    holes.some(({ at }) => at <= gap.at && at >= firstMessage(gap)!.time - SLACK_MS);
  return ledger
    .all('gap')
    .filter((gap) => !isReplayed(gap))
    .map((entry) => violation('dropped', entry, `received a gap (${entry.reason})`));
}

/** A reader that cannot resume after its last message gets a gap and a snapshot. Otherwise, its numbers rise. */
function* reordered(ledger: Ledger, reader: EntryOf<'opened'>): Iterable<Violation> {
  if (reader.isShared || reader.redelivers) return;
  const positions = new Map<string, number>();
  // "Posts are not deduplicated" (push.md), so each failed attempt can add one copy, also to a snapshot.
  const unconfirmed: number[] = [];
  let copies: number[] = [];
  for (const entry of ledger.history(reader)) {
    if (entry.type === 'gap') {
      positions.clear();
      copies = [...unconfirmed];
    }
    if (entry.type === 'unconfirmed') for (const list of [unconfirmed, copies]) list.push(entry.n);
    if (entry.type !== 'received') continue;
    const position = positions.get(entry.series) ?? -Infinity;
    // A view may get its current value again.
    if (entry.n > position || ((reader.skips || reader.isValue) && entry.n === position))
      positions.set(entry.series, entry.n);
    else if (copies.includes(entry.n)) copies.splice(copies.indexOf(entry.n), 1);
    else yield violation('reordered', entry, `received ${entry.n} after ${position}`);
  }
}

function* outdated(ledger: Ledger, reader: EntryOf<'opened'>): Iterable<Violation> {
  const { isPushed } = reader;
  const freshMs = (reader.freshMs ?? Infinity) + (reader.lateMs ?? 0);
  let [time, n, liveSince, busyUntil] = [isPushed ? Infinity : reader.at, 0, Infinity, 0];
  const end = ledger.all('exited').find(({ process }) => process === reader.process)?.at ?? ledger.now;
  for (const entry of [...ledger.history(reader), { type: 'closed', at: end } as const]) {
    const overdue = Math.max(time + freshMs, liveSince, busyUntil);
    if (entry.at - overdue > SLACK_MS && ledger.elapsed(overdue, entry.at) > SLACK_MS) {
      const detail = `was live with data ${seconds(entry.at - time)} s old`;
      yield { ...violation('outdated', reader, detail, overdue), since: time, until: entry.at };
      liveSince = entry.at;
    }
    if (entry.type === 'closed') return;
    if (entry.type === 'received') [time, n] = [isPushed ? Infinity : entry.time, entry.n];
    if (entry.type === 'posted' && entry.n > n) time = Math.min(time, entry.at);
    if (entry.type === 'busy') busyUntil = entry.at + entry.ms;
    if (entry.type === 'gap' && isPushed) time = Infinity;
    if (entry.type === 'status') liveSince = entry.state === 'live' ? Math.min(liveSince, entry.at) : Infinity;
  }
}

/** Returns the returns to `live` with a value that no run has sent or confirmed. */
function* unconfirmed(ledger: Ledger, reader: EntryOf<'opened'>): Iterable<Violation> {
  const { confirmedMs = Infinity } = reader;
  let [receivedAt, isLive] = [Infinity, true];
  let revival: Entry | undefined;
  for (const entry of ledger.history(reader)) {
    if (revival !== undefined && ledger.elapsed(revival.at, entry.at) > confirmedMs) {
      const detail = `was live with its old value for ${seconds(entry.at - revival.at)} s`;
      yield { ...violation('outdated', revival, detail), since: receivedAt, until: entry.at };
      revival = undefined;
    }
    if (entry.type === 'received') [receivedAt, revival] = [entry.at, undefined];
    if (entry.type !== 'status' || isLive === (entry.state === 'live')) continue;
    isLive = !isLive;
    revival = isLive && receivedAt < entry.at ? entry : undefined;
  }
}

function outdatedSamples(ledger: Ledger): Violation[] {
  return ledger
    .all('sampled')
    .filter(({ time, at, freshMs }) => ledger.elapsed(time, at) > freshMs + SLACK_MS)
    .map((entry) => violation('outdated', entry, `was ${seconds(entry.at - entry.time)} s old`));
}

export function failed(ledger: Ledger): Violation[] {
  return ledger.all('ended').flatMap((entry) => {
    const { error, at } = entry;
    if (error === undefined) return [];
    return { ...violation('failed', entry, `failed: ${error}`), error, since: ledger.last('began', entry)?.at ?? at };
  });
}

/** Status 500, a response that is not JSON and a wrong answer are defects, whatever is down. */
const isDefect = ({ error = '' }: Violation): boolean => /^(Error: )?\S+ 500\b|SyntaxError|AssertionError/m.test(error);

/** Returns the runs of jobs and calls that ran again later. */
export function repeated(ledger: Ledger): Violation[] {
  // The entries of different processes do not reach the ledger in the order of their times.
  const lastRun = (run: Entry) =>
    ledger.history(run).reduce((last, each) => (each.type === 'processed' && each.at >= last.at ? each : last), run);
  return ledger
    .all('processed')
    .filter((entry) => lastRun(entry) !== entry)
    .map((entry) => {
      // The cause lies between the runs, and may be an event that began after the first.
      const again = lastRun(entry);
      const at = ledger.eventAt(entry.at + CALM_MS).isGraceful ? again.at : Math.min(again.at, entry.at + CALM_MS);
      const detail = `ran at ${entry.process}, and again at ${again.process}`;
      // A call that a silent link has held can be moved before its first run.
      return { ...violation('repeated', entry, detail, at), since: (ledger.last('called', entry) ?? entry).at };
    });
}

/** Returns the further starts of commands, which no event excuses. */
export function restarted(ledger: Ledger): Violation[] {
  return ledger.all('executed').flatMap((entry) => {
    const first = ledger.history(entry).find(({ type }) => type === 'executed')!;
    if (first === entry) return [];
    return violation('restarted', entry, `started at ${first.process}, and again at ${entry.process}`);
  });
}

/** Returns the commands that started before or after a retryable error. */
function misreported(ledger: Ledger): Violation[] {
  return ledger.all('declined').flatMap((entry) => {
    const run = ledger.last('executed', entry);
    if (run === undefined) return [];
    return violation('misreported', entry, `started at ${run.process}, despite the retryable error ${entry.error}`);
  });
}

function byKey<Each extends Entry & { readonly key: string }>(entries: readonly Each[]): Map<string, Each[]> {
  const lists = new Map<string, Each[]>();
  for (const entry of entries) append(lists, entry.key, entry);
  return lists;
}

/** Returns the jobs that started before an earlier, confirmed job of their key had succeeded. */
function* premature(ledger: Ledger): Iterable<Violation> {
  const confirmed = byKey(ledger.all('enqueued').filter((job) => ledger.last('confirmed', job) !== undefined));
  const doneAt = (job: Entry) =>
    Math.min(...ledger.history(job).flatMap(({ type, at }) => (type === 'processed' ? at : [])));
  for (const run of ledger.all('running')) {
    const previous = confirmed.get(run.key)?.findLast(({ n }) => n < run.n);
    if (previous !== undefined && doneAt(previous) > run.at)
      yield violation(
        'premature',
        run,
        `started as job ${run.n} of ${run.key}, before job ${previous.n} had succeeded`,
      );
  }
}

/** Returns the runs that kept their timeout and session, and ended after a later job of their key had started. */
function* overtaken(ledger: Ledger): Iterable<Violation> {
  const starts = byKey(ledger.all('running'));
  for (const run of ledger.all('settled')) {
    const later = starts.get(run.key)?.find(({ n, at }) => n > run.n && at < run.endedAt);
    if (later !== undefined)
      yield violation('overtaken', run, `ran as job ${run.n} of ${run.key}, after job ${later.n} had started`);
  }
}

function overspent(ledger: Ledger): Violation[] {
  return ledger.all('spent').flatMap((entry) => {
    const recent = ledger.history(entry).filter(({ at }) => at <= entry.at && at > entry.at - entry.periodMs);
    const total = recent.reduce((sum, each) => sum + (each.type === 'spent' ? each.amount : 0), 0);
    if (total <= entry.limit) return [];
    const detail = `reached ${total} of ${entry.limit}`;
    return { ...violation('overspent', entry, detail), since: recent[0]!.at, factor: total / entry.limit };
  });
}

/** A time in which the subject of an entry was in one state. */
interface Period {
  readonly entry: Entry;
  readonly to: number;
}

/** Returns the periods from an entry that passes a test to the next that does not, or else to `end`. */
function* periods(entries: readonly Entry[], end: number, test: (entry: Entry) => boolean): Iterable<Period> {
  let first: Entry | undefined;
  for (const entry of entries) {
    if (first !== undefined && !test(entry)) yield { entry: first, to: entry.at };
    first = test(entry) ? (first ?? entry) : undefined;
  }
  if (first !== undefined) yield { entry: first, to: end };
}

function readersIn(ledger: Ledger, state: string): Period[] {
  return ledger.all('opened').flatMap((reader) => {
    const changes = ledger.history(reader).filter(({ type }) => type === 'status' || type === 'closed');
    const end = ledger.all('exited').find(({ process }) => process === reader.process)?.at ?? ledger.now;
    return [...periods(changes, end, (entry) => entry.type === 'status' && entry.state === state)];
  });
}

function failingCalls(ledger: Ledger): Period[] {
  const byWorkload = new Map<string, Entry[]>();
  for (const entry of ledger.all('ended')) append(byWorkload, entry.workload, entry);
  const hasThrown = (entry: Entry) => entry.type === 'ended' && entry.code === 'HANDLER_FAILED';
  return [...byWorkload.values()].flatMap((ends) => [...periods(ends, ends.at(-1)!.at, hasThrown)]);
}

/** Returns the periods in which jobs were confirmed and none ran. While any job runs, a consumer is connected. */
function waitingJobs(ledger: Ledger): Period[] {
  const runs = ledger.all('processed').filter((run) => ledger.last('confirmed', run) !== undefined);
  const entries = [...ledger.all('confirmed'), ...runs].sort((a, b) => a.at - b.at);
  return [...periods(entries, entries.at(-1)?.at ?? 0, ({ type }) => type === 'confirmed')];
}

/** Returns the stale readers, failing calls and waiting jobs that no running dispatcher listed, at any time. */
function* unlisted(ledger: Ledger): Iterable<Violation> {
  const lists = ledger.all('listed').filter(({ hasClients }) => hasClients);
  // A table is also stale while its client has no connection, which no dispatcher can know.
  const disconnections = readersIn(ledger, 'disconnected');
  const step = 2 * LIST_EVERY_MS;
  const outages = [
    ['stale', readersIn(ledger, 'stale'), STALE_LISTED_MS, ['stale', 'unserved', 'unanswered']],
    ['failing', failingCalls(ledger), FAILING_LISTED_MS, ['calls']],
    ['waiting', waitingJobs(ledger), UNATTENDED_LISTED_MS, ['unread']],
  ] as const;
  for (const [state, found, withinMs, kinds] of outages) {
    for (const { entry, to } of found) {
      const explains = ({ kind, areas }: Problem) =>
        kind === 'node' ||
        (kinds.some((each) => each === kind) && areas.some((area) => entry.workload.startsWith(area)));
      const own = lists.filter(({ id }) => (id === RANGE_EDGE) === entry.workload.includes(RANGE_EDGE));
      for (let from = entry.at + withinMs; ledger.elapsed(from + step, to) >= SLACK_MS; from += step) {
        if (disconnections.some((each) => each.entry.at <= to && each.to >= entry.at)) break;
        const seen = own.filter(({ askedAt, at }) => askedAt >= from && at <= from + step + SLACK_MS);
        if (seen.length > 1 && !seen.some(({ problems }) => problems.some(explains)))
          yield violation(
            'unlisted',
            entry,
            `was ${state} for ${seconds(from + step - entry.at)} s, but not listed`,
            from,
          );
      }
    }
  }
}

/** While a node's link is overloaded, admin calls work, and the problem lists name the link and blame no node. */
function* duringOverload(ledger: Ledger, overload: EntryOf<'overloaded'>): Iterable<Violation> {
  const end = ledger.all('relieved').find(({ at }) => at >= overload.at)?.at ?? ledger.now;
  const isDuring = ({ at }: { at: number }) => at >= overload.at && at <= end;
  for (const failure of failed(ledger).filter(isDuring)) {
    if (failure.workload.startsWith('admin/')) yield { ...failure, kind: 'blocked' };
  }
  const lists = ledger.all('listed').filter(isDuring);
  for (const list of lists) {
    for (const { kind, text } of list.problems) if (kind === 'node') yield violation('blamed', list, `lists "${text}"`);
  }
  const naming = lists.filter(({ id, problems }) => id === overload.id && problems.some(({ kind }) => kind === 'link'));
  let from = overload.at + LINK_LISTED_MS;
  for (const { at } of [...naming, { at: end }]) {
    if (ledger.elapsed(from, at) > 2 * LIST_EVERY_MS + SLACK_MS)
      yield violation('unlisted', overload, `did not list its overloaded link for ${seconds(at - from)} s`, from);
    from = Math.max(from, at);
  }
}

/**
 * Whether a problem may outlast a recovery. Losses, failures and timeouts stay listed for minutes, the month leaves
 * memory low, and some jobs fail on purpose.
 */
const mayRemain = ({ kind, text }: Problem): boolean =>
  kind === 'calls'
    ? !text.includes('HANDLER_FAILED')
    : ['failure', 'behind', 'memory', 'failing', 'dead'].includes(kind);

/** Returns the outages that the dispatchers list at present. There must be none once all workloads are served. */
export function lingering(ledger: Ledger): Violation[] {
  const newest = new Map(ledger.all('listed').map((list) => [list.id, list]));
  return [...newest.values()].flatMap((list) => {
    const report = (detail: string) => violation('lingering', list, detail, ledger.now);
    if (ledger.elapsed(list.askedAt) > LIST_EVERY_MS + SLACK_MS) return report('shows no problem list');
    return list.problems.filter((problem) => !mayRemain(problem)).map(({ text }) => report(`still lists "${text}"`));
  });
}

/** Returns the violations that the whole run shows. A graceful event must not fail an operation or repeat a job. */
export function review(ledger: Ledger): Violation[] {
  return [
    ...lost(ledger),
    ...ledger
      .all('opened')
      .flatMap((reader) => [skipped, reordered, outdated, unconfirmed].flatMap((check) => [...check(ledger, reader)])),
    ...dropped(ledger),
    ...outdatedSamples(ledger),
    ...[...failed(ledger), ...repeated(ledger)].filter(
      (each) => ledger.eventAt(each.at).isGraceful || isDefect(each) || each.workload === RESENT,
    ),
    ...overspent(ledger),
    ...unlisted(ledger),
    ...ledger.all('overloaded').flatMap((overload) => [...duringOverload(ledger, overload)]),
    ...restarted(ledger),
    ...misreported(ledger),
    ...premature(ledger),
    ...overtaken(ledger),
    ...leaked(ledger),
  ];
}

/** Returns the readers, operations and queues that are not being served at present. */
export function* unserved(ledger: Ledger): Iterable<Violation> {
  const isOld = (time: number) => ledger.elapsed(time) > CALM_MS;
  const report = (entry: Entry, detail: string) => violation('unserved', entry, detail, ledger.now);
  for (const reader of ledger.all('opened')) {
    if (ledger.history(reader).at(-1)!.type === 'closed' || !isOld(reader.at)) continue;
    const { state = 'pending', reason = '' } = ledger.last('status', reader) ?? {};
    const newest = ledger.last('received', reader)?.time ?? 0;
    const last = ledger.history(reader).findLast(({ type }) => type === 'busy' || type === 'received');
    const busyMs = last?.type === 'busy' ? last.ms : 0;
    if (state !== 'live') yield report(reader, `is ${state}: ${reason}`);
    else if (isOld(newest + (reader.lateMs ?? 0) + busyMs)) yield report(reader, 'receives nothing new');
  }
  for (const operation of ledger.all('began')) {
    const end = ledger.last('ended', operation);
    if (end === undefined && isOld(operation.at)) yield report(operation, 'is unanswered');
    if (end?.error !== undefined && !isOld(end.at)) yield report(end, `failed: ${end.error}`);
  }
  const newestDue = new Map<string, Entry>();
  for (const entry of ledger.all('confirmed').slice(-1000)) {
    if (isOld(entry.at + entry.dueMs)) newestDue.set(entry.workload, entry);
  }
  for (const entry of newestDue.values()) {
    if (!isDone(ledger, entry)) yield report(entry, 'is waiting');
  }
}

/** Returns the requests that have more than `limit` upstream subscriptions at present. */
export function oversubscribed(ledger: Ledger, limit = 1): Violation[] {
  const byRequest = new Map<string, Entry[]>();
  for (const entry of ledger.subscriptions) append(byRequest, `${entry.workload} ${entry.request}`, entry);
  return [...byRequest]
    .filter(([, entries]) => entries.length > limit)
    .map(([request, entries]) => ({
      kind: 'oversubscribed',
      workload: entries[0]!.workload,
      at: ledger.now,
      factor: entries.length,
      detail: `${request} is subscribed at ${entries.map(({ process }) => process).join(' and ')}`,
    }));
}
