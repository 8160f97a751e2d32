import assert from 'node:assert/strict';
import { test } from 'node:test';
import { ledgerOf, message, type Step } from './constructed-ledger.js';
import type { Ledger } from './ledger.js';
import { lingering, oversubscribed, review, unserved, type Violation } from './promises.js';
import { FAILOVER_AFTER_MS, QUOTE_RULES, STALE_AFTER_MS } from './workloads/quotes.js';

function kinds(check: (ledger: Ledger) => Iterable<Violation>, ...steps: Step[]): string {
  const ledger = ledgerOf('w', [
    [0, 'event', { id: 'deploy', isGraceful: true }],
    ...steps,
    [20, 'started', { id: 'clock' }],
  ]);
  return [...check(ledger)].map(({ kind }) => kind).join();
}

const confirmed: Step = [1, 'confirmed', { dueMs: 0 }];
const frozenView: Step[] = [[0, 'opened', { freshMs: 6000 }], [1, 'status', { state: 'live' }], message(1, 1)];

test('a confirmed message must be processed, and only once during a graceful event', () => {
  assert.equal(kinds(review, confirmed), 'lost');
  assert.equal(kinds(review, confirmed, [2, 'processed']), '');
  assert.equal(kinds(review, confirmed, [2, 'processed'], [4, 'processed']), 'repeated');
  assert.equal(kinds(review, confirmed, [2, 'processed'], [3, 'event', { id: 'crash' }], [4, 'processed']), '');
});

test('the gap of a reader that reloads must follow the last message of its hole', () => {
  const opened: Step = [0, 'opened', { spansRuns: true, tickMs: 1000 }];
  const gapAt = (at: number) => kinds(review, opened, message(1, 1), [at, 'gap', { reason: 'history' }], message(5, 5));
  assert.deepEqual([gapAt(3), gapAt(4)], ['skipped,dropped', 'dropped']);
});

const crash: Step = [1, 'event', { id: 'crash' }];

test('a command must not start twice, even during a crash', () => {
  assert.equal(kinds(review, crash, [2, 'executed'], [3, 'executed', { id: 'y' }]), '');
  assert.equal(kinds(review, crash, [2, 'executed'], [3, 'executed', { process: 'q' }]), 'restarted');
});

test('a command must not start before or after a retryable error, but may with an unknown outcome', () => {
  assert.equal(kinds(review, crash, [2, 'executed'], [3, 'declined']), 'misreported');
  assert.equal(kinds(review, crash, [2, 'declined'], [19, 'executed']), 'misreported');
  assert.equal(kinds(review, crash, [2, 'declined'], [3, 'executed', { id: 'retry' }]), '');
  const unknown: Step = [3, 'ended', { error: 'OUTCOME_UNKNOWN' }];
  assert.equal(kinds(review, crash, [2, 'executed'], unknown), '');
  assert.equal(kinds(review, [2, 'executed'], unknown), 'failed');
});

const job = (n: number, key = 'a') => ({ id: `${key}${n}`, key, n });
const twoJobs: Step[] = [crash, [1, 'enqueued', job(1)], [1, 'confirmed', job(1)], [1, 'enqueued', job(2)]];
const firstRun: Step[] = [
  [2, 'running', job(1)],
  [3, 'processed', job(1)],
];

test('a job must not start before the confirmed jobs of its key have succeeded', () => {
  assert.equal(kinds(review, ...twoJobs, ...firstRun, [3, 'running', job(2)]), '');
  assert.equal(kinds(review, ...twoJobs, ...firstRun, [2, 'running', job(2)]), 'premature');
  assert.equal(kinds(review, ...twoJobs, ...firstRun, [2, 'running', job(2, 'b')]), '');
  assert.equal(kinds(review, ...twoJobs, [2, 'running', job(2)]), 'lost,premature');
  assert.equal(kinds(review, [1, 'enqueued', job(1)], [2, 'running', job(2)]), '');
});

test('only a run that has lost its message may end after the start of a later job of its key', () => {
  const steps: Step[] = [...twoJobs, ...firstRun, [4, 'running', job(2)]];
  const settled = (endedAt: number): Step => [7, 'settled', { ...job(1), endedAt }];
  assert.equal(kinds(review, ...steps, settled(3000)), '');
  assert.equal(kinds(review, ...steps, [5, 'running', job(1)]), '');
  assert.equal(kinds(review, ...steps, [5, 'running', job(1)], settled(6000)), 'overtaken');
});

test('a gap excuses only the next missing numbers', () => {
  const start: Step[] = [[0, 'opened'], message(1, 7)];
  assert.equal(kinds(review, ...start, message(2, 9)), 'skipped');
  assert.equal(kinds(review, ...start, [2, 'gap'], message(2, 9)), 'dropped');
  assert.equal(kinds(review, ...start, [2, 'gap'], message(2, 8), message(3, 10)), 'skipped,dropped');
});

const numbers = (...all: number[]): Step[] => all.map((n) => message(1, n));

test('numbers must rise, except once after the gap of a resume', () => {
  assert.equal(kinds(review, [0, 'opened'], ...numbers(1, 2, 3, 3, 2, 1, 4)), 'reordered,reordered,reordered');
  const away: Step[] = [[0, 'opened'], ...numbers(1, 2, 3), [1, 'status', { state: 'disconnected' }]];
  assert.equal(kinds(review, ...away, ...numbers(3, 4)), 'reordered');
  assert.equal(kinds(review, ...away, [1, 'gap'], ...numbers(2, 3, 4)), 'dropped');
  assert.equal(kinds(review, ...away, [1, 'gap'], ...numbers(2, 1, 3, 4)), 'reordered,dropped');
});

test('a view may repeat its value, but not return to an older one', () => {
  assert.equal(kinds(review, [0, 'opened', { skips: true }], ...numbers(1, 5, 5)), '');
  assert.equal(kinds(review, [0, 'opened', { skips: true }], ...numbers(1, 5, 4)), 'reordered');
});

test('a failed post excuses one copy of its own event', () => {
  const retried: Step[] = [
    [0, 'opened'],
    [1, 'unconfirmed', { n: 2 }],
  ];
  assert.equal(kinds(review, ...retried, ...numbers(1, 2, 3, 2)), '');
  assert.equal(kinds(review, ...retried, ...numbers(1, 2, 2), [1, 'gap'], ...numbers(1, 2, 2)), 'dropped');
  assert.equal(kinds(review, ...retried, ...numbers(1, 2, 2, 2)), 'reordered');
  assert.equal(kinds(review, ...retried, ...numbers(1, 2, 3, 3)), 'reordered');
});

test('a new series of events needs a gap, and that of a value a gap or a status', () => {
  const restarted: Step = [3, 'received', { series: 'next', n: 1, time: 3000 }];
  const stale: Step = [2, 'status', { state: 'stale' }];
  const value: Step = [0, 'opened', { isValue: true }];
  assert.equal(kinds(review, [0, 'opened'], message(1, 7), stale, restarted), 'skipped');
  assert.equal(kinds(review, [0, 'opened'], message(1, 7), [2, 'gap'], restarted), 'dropped');
  assert.equal(kinds(review, value, message(1, 7), restarted), 'skipped');
  assert.equal(kinds(review, value, message(1, 7), stale, restarted), '');
});

test('only a status after its last value lets the reader of a value skip without a gap', () => {
  const reader: Step[] = [[0, 'opened', { isValue: true }], message(1, 1)];
  const resumed: Step = [3, 'status', { state: 'live' }];
  const buffered: Step = [4, 'received', { series: '', n: 2, time: 2000 }];
  assert.equal(kinds(review, ...reader, resumed, buffered, message(5, 5)), '');
  assert.equal(kinds(review, ...reader, resumed, message(4, 2), message(5, 5)), 'skipped');
});

test('a value that becomes live again must arrive sooner than a run can start', () => {
  const away: Step[] = [[0, 'opened', { confirmedMs: 2000 }], message(1, 1), [2, 'status', { state: 'stale' }]];
  const live: Step = [3, 'status', { state: 'live' }];
  assert.equal(kinds(review, ...away, live, message(5, 2)), '');
  assert.equal(kinds(review, ...away, live, message(6, 2)), 'outdated');
  assert.equal(kinds(review, ...away, live, [4, 'status', { state: 'stale' }], message(9, 2)), '');
  assert.equal(kinds(review, [0, 'opened', { confirmedMs: 2000 }], live, message(9, 1)), '');
});

test('a slow reader may be late only by its own bound', () => {
  const slow = (lateMs: number): Step[] => [[0, 'opened', { freshMs: 6000, lateMs }], ...frozenView.slice(1)];
  assert.equal(kinds(review, ...slow(9000)), '');
  assert.equal(kinds(review, ...slow(8000)), 'outdated');
});

test('a late group needs a gap for the messages before its first', () => {
  const opened: Step = [0, 'opened', { startsAtFirst: true }];
  assert.equal(kinds(review, opened, message(1, 1)), '');
  assert.equal(kinds(review, opened, message(1, 2)), 'skipped');
  assert.equal(kinds(review, opened, [1, 'gap'], message(1, 2)), 'dropped');
});

test('a hole in a queue needs a gap, unless redeliveries fill it', () => {
  const hole: Step[] = [[0, 'opened', { redelivers: true }], message(1, 1), message(2, 4), message(3, 2)];
  assert.equal(kinds(review, ...hole), 'skipped');
  assert.equal(kinds(review, ...hole, message(4, 3)), '');
});

test('a failed job is not lost if it is among the dead letters', () => {
  assert.equal(kinds(review, confirmed), 'lost');
  assert.equal(kinds(review, confirmed, [2, 'kept']), '');
});

test('a busy reader is excused only until it asks for its next message', () => {
  const busy = (ms: number): Step[] => [...frozenView, [1, 'busy', { ms }]];
  assert.equal(kinds(review, ...busy(15_000)), '');
  assert.equal(kinds(review, ...busy(14_000)), 'outdated');
  assert.equal(kinds(unserved, ...busy(14_000)), '');
  assert.equal(kinds(unserved, ...busy(13_000)), 'unserved');
});

test('numbers that continue across a restart need a gap, and not only a status', () => {
  const restart: Step[] = [
    [0, 'opened', { spansRuns: true }],
    message(1, 1),
    [2, 'status', { state: 'stale' }],
    [3, 'status', { state: 'live' }],
  ];
  assert.equal(kinds(review, ...restart, message(4, 4)), 'skipped');
  assert.equal(kinds(review, ...restart, [3, 'gap'], message(4, 4)), 'dropped');
});

test('a gap before a snapshot that spans runs excuses its holes, but no later one', () => {
  const opened: Step = [9, 'opened', { spansRuns: true }];
  const snapshot = [1, 4, 8].map((n): Step => [9, 'received', { series: '', n, time: n * 1000 }]);
  assert.equal(kinds(review, opened, ...snapshot), 'skipped,skipped');
  assert.equal(kinds(review, opened, [9, 'gap'], ...snapshot), 'dropped');
  assert.equal(kinds(review, opened, [9, 'gap'], ...snapshot, message(10, 10)), 'skipped,dropped');
  assert.equal(kinds(review, [9, 'opened'], [9, 'gap'], ...snapshot), 'skipped,skipped,dropped');
});

test("a late reader's gap needs no cause of its own while the hole is in its snapshot", () => {
  const resident: Step[] = [[0, 'opened', { spansRuns: true }], message(1, 1), [5, 'gap']];
  const late = (time: number): Step[] => [
    [15, 'opened', { id: 'y', spansRuns: true }],
    [15, 'gap', { id: 'y' }],
    [15, 'received', { id: 'y', series: '', n: 1, time }],
  ];
  assert.equal(kinds(review, ...resident, ...late(4000)), 'dropped');
  assert.equal(kinds(review, ...resident, ...late(12_000)), 'dropped,dropped');
});

test('a feed that freezes for both providers may be live once more, at the standby', () => {
  const run = (moves: number): Step[] => {
    const second = (moves * (STALE_AFTER_MS + FAILOVER_AFTER_MS)) / 1000;
    return [
      [second, 'status', { state: 'live' }],
      [second, 'received', { series: `run ${moves}`, n: 1, time: 0 }],
      [second + STALE_AFTER_MS / 1000, 'status', { state: 'stale' }],
    ];
  };
  assert.equal(kinds(review, [0, 'opened', QUOTE_RULES], ...[0, 1].flatMap(run)), '');
  assert.equal(kinds(review, [0, 'opened', QUOTE_RULES], ...[0, 1, 2].flatMap(run)), 'outdated');
});

test('a pushed view ages only while an accepted event is missing', () => {
  const view: Step[] = [[0, 'opened', { freshMs: 6000, isPushed: true }], ...frozenView.slice(1)];
  assert.equal(kinds(review, ...view, [2, 'posted', { n: 1 }]), '');
  assert.equal(kinds(review, ...view, [2, 'posted', { n: 2 }]), 'outdated');
});

test('a frozen view must become stale, unless its own process was paused', () => {
  assert.equal(kinds(review, ...frozenView), 'outdated');
  assert.equal(kinds(review, ...frozenView, [8, 'status', { state: 'stale' }]), '');
  assert.equal(kinds(review, ...frozenView, [19, 'paused', { id: 'p', ms: 15_000 }]), '');
  assert.equal(kinds(review, [19, 'sampled', { time: 0, freshMs: 6000 }]), 'outdated');
});

test('a reader, an operation or a queue without progress is unserved', () => {
  assert.equal(kinds(unserved, ...frozenView), 'unserved');
  assert.equal(kinds(unserved, ...frozenView, message(19, 2)), '');
  assert.equal(kinds(unserved, [1, 'began']), 'unserved');
  assert.equal(kinds(unserved, [1, 'began'], [19, 'ended', { error: 'refused' }]), 'unserved');
  assert.equal(kinds(unserved, confirmed), 'unserved');
});

test('a second upstream subscription and an exceeded budget are costs', () => {
  const twice = ['a', 'b'].map((id): Step => [1, 'subscribed', { id, request: 'r' }]);
  assert.equal(kinds(oversubscribed, ...twice), 'oversubscribed');
  assert.equal(kinds(oversubscribed, ...twice, [2, 'unsubscribed', { id: 'a' }]), '');
  const request = (second: number): Step => [second, 'spent', { amount: 1, limit: 1, periodMs: 5000 }];
  assert.equal(kinds(review, request(1), request(5)), 'overspent');
  assert.equal(kinds(review, request(1), request(7)), '');
});

/** Returns the lists of a dispatcher, which have one problem. */
const lists = (seconds: number[], kind: string, area = 'w'): Step[] =>
  seconds.map((second) => [
    second,
    'listed',
    { id: 'node', askedAt: second * 1000, hasClients: true, problems: [{ kind, text: '', areas: [area] }] },
  ]);

test('a running dispatcher must list a stale reader for as long as it is stale and connected', () => {
  const stale: Step[] = [
    [0, 'opened'],
    [1, 'status', { state: 'stale' }],
  ];
  const cutOff: Step[] = [
    [0, 'opened', { id: 'y' }],
    [1, 'status', { id: 'y', state: 'disconnected' }],
  ];
  assert.equal(kinds(review, ...stale), '');
  assert.equal(kinds(review, ...stale, ...lists([6, 9], 'stale')), '');
  assert.equal(kinds(review, ...stale, ...lists([6, 9], 'stale', 'other')), 'unlisted');
  assert.equal(kinds(review, ...stale, ...lists([6, 9], 'stale'), ...lists([12, 15], 'failure')), 'unlisted');
  assert.equal(kinds(review, ...stale, ...cutOff, ...lists([6, 9], 'failure')), '');
  assert.equal(kinds(review, ...stale, [8, 'status', { state: 'live' }], ...lists([6, 9], 'failure')), '');
});

test('calls that keep failing must be listed after the documented time', () => {
  const failing = (to: number): Step[] => [
    [0, 'event', { id: 'fault' }],
    ...[1, to].map((second): Step => [second, 'ended', { error: 'thrown', code: 'HANDLER_FAILED' }]),
  ];
  assert.equal(kinds(review, ...failing(40), ...lists([30, 33], 'failure')), 'unlisted');
  assert.equal(kinds(review, ...failing(40), ...lists([30, 33], 'calls')), '');
  assert.equal(kinds(review, ...failing(25), ...lists([20, 23], 'failure')), '');
});

test('jobs that no worker takes must be listed after the documented time, and until one runs', () => {
  const waiting = (to: number): Step[] => [confirmed, [to, 'processed']];
  const unlisted = lists([72, 75], 'failure');
  assert.equal(kinds(review, ...waiting(90), ...unlisted), 'unlisted');
  assert.equal(kinds(review, ...waiting(90), ...lists([72, 75], 'unread', 'other')), 'unlisted');
  assert.equal(kinds(review, ...waiting(90), ...lists([72, 75], 'unread'), ...lists([81, 84], 'dead')), 'unlisted');
  for (const kind of ['unread', 'node']) assert.equal(kinds(review, ...waiting(90), ...lists([72, 75], kind)), '');
  assert.equal(kinds(review, ...waiting(90), ...lists([65, 68], 'failure')), '');
  assert.equal(kinds(review, ...waiting(76), ...unlisted), '');
  // A run without a confirmation is a call, which says nothing about the workers.
  const run: Step = [40, 'processed', { id: 'y' }];
  assert.equal(kinds(review, ...waiting(90), run, ...unlisted), 'unlisted');
  assert.equal(kinds(review, ...waiting(90), [39, 'confirmed', { id: 'y', dueMs: 0 }], run, ...unlisted), '');
  assert.equal(kinds(lingering, ...lists([19], 'unread')), 'lingering');
});

test('after a recovery, the list must be current and have no outage', () => {
  assert.equal(kinds(lingering, ...lists([19], 'stale')), 'lingering');
  assert.equal(kinds(lingering, ...lists([16], 'stale'), ...lists([19], 'failure')), '');
  assert.equal(kinds(lingering, ...lists([5], 'failure')), 'lingering');
});

/** The link of node `x` is overloaded from second 0 to 45. The node lists the problems of `kindAt` every 3 seconds. */
function duringOverload(kindAt: (second: number) => string[], ...steps: Step[]): string {
  const lists = Array.from({ length: 20 }, (_, index): Step => {
    const problems = kindAt(3 * index).map((kind) => ({ kind, text: '', areas: [] }));
    return [3 * index, 'listed', { askedAt: 3000 * index, hasClients: true, problems }];
  });
  return kinds(review, [0, 'event', { id: 'overload' }], [0, 'overloaded'], ...lists, ...steps, [45, 'relieved']);
}

test('an overloaded link must be listed soon and throughout, and no node may be blamed for it', () => {
  const linkExcept = (from: number, to: number) => (at: number) => (at >= from && at <= to ? [] : ['link']);
  assert.equal(duringOverload(linkExcept(0, 15)), '');
  assert.equal(duringOverload(linkExcept(0, 18)), 'unlisted');
  assert.equal(duringOverload(linkExcept(21, 24)), '');
  assert.equal(duringOverload(linkExcept(21, 27)), 'unlisted');
  assert.equal(duringOverload(linkExcept(0, 60)), 'unlisted');
  assert.equal(
    duringOverload((at) => (at === 6 ? ['link', 'node'] : ['link'])),
    'blamed',
  );
});

test('admin calls must succeed during the overload of a link, unlike those of its clients', () => {
  const failure = (workload: string) => duringOverload(() => ['link'], [20, 'ended', { workload, error: 'no answer' }]);
  assert.deepEqual([failure('admin/queues'), failure('streams/bulk-call')], ['blocked', '']);
});

const member: Step[] = [[1, 'admitted']];
const removed: Step[] = [...member, [5, 'removed', { isConfirmed: true }]];
const row = (at: number, written: number): Step => [at, 'shown', { what: 'row', writtenAt: written * 1000 }];
const answer = (at: number, asked: number): Step => [at, 'granted', { what: 'HEAD', askedAt: asked * 1000 }];

test('nothing may reach a user who has never been a member of that team', () => {
  assert.equal(kinds(review, ...member, row(2, 0), answer(2, 0)), '');
  assert.equal(kinds(review, row(2, 0), answer(2, 0)), 'leaked,leaked');
  assert.equal(kinds(review, row(0.5, 0), ...member), 'leaked');
  assert.equal(kinds(review, [1, 'admitted', { id: 'other team' }], row(2, 2)), 'leaked');
});

test('no request may succeed that has begun after a removal, until the user is added again', () => {
  assert.equal(kinds(review, ...removed, answer(9, 5)), '');
  assert.equal(kinds(review, ...removed, answer(9, 5.001)), 'leaked');
  assert.equal(kinds(review, ...removed, [8, 'admitted'], answer(9, 6)), '');
  assert.equal(kinds(review, ...removed, answer(7, 6), [8, 'admitted']), 'leaked');
});

test('a removed member may get the rows of 2 more seconds, however late and in whatever event', () => {
  assert.equal(kinds(review, crash, ...removed, row(15, 7)), '');
  assert.equal(kinds(review, crash, ...removed, row(7.1, 7.001)), 'leaked');
  assert.equal(kinds(review, ...removed, [6, 'removed', { isConfirmed: true }], row(8, 7.5)), 'leaked');
});

test('an unconfirmed removal counts only if a dispatcher was frozen', () => {
  const unconfirmed: Step[] = [...member, [5, 'removed', { isConfirmed: false }], row(11, 8)];
  const frozen = (from: number, to: number): Step[] => [
    [from, 'frozen', { id: 'node' }],
    [to, 'thawed', { id: 'node' }],
  ];
  assert.equal(kinds(review, ...unconfirmed), '');
  assert.equal(kinds(review, ...frozen(2, 10), ...unconfirmed), 'leaked');
  assert.equal(kinds(review, ...frozen(2, 4), ...frozen(6, 10), ...unconfirmed), '');
});

test('a member whose table does not catch up, or is refused, is not served', () => {
  assert.equal(kinds(unserved, crash, [2, 'began']), 'unserved');
  assert.equal(kinds(review, crash, [2, 'began'], [3, 'ended', { error: 'AssertionError: ended' }]), 'failed');
});
