// The exceptions to the promises. Each quotes the manual, which a test checks, and allows no more than the quotation.
import { DETECTION_MS } from './app/settings.js';
import type { Ledger } from './ledger.js';
import { SLACK_MS, type Violation } from './promises.js';
import { always, type Windows, whileAllDown, whileDown, whileStopping, wholeEvent } from './windows.js';

export interface Allowance {
  readonly kind: Violation['kind'];
  readonly workload: RegExp;
  /** Matches `DEPLOYMENT: EVENT`. */
  readonly during: RegExp;
  /** The part of that event in which the cause must lie. */
  readonly when: Windows;
  /** How long the effect may outlast the cause. */
  readonly lagMs?: number;
  /** Matches the error of every attempt. Without it, no error is allowed. */
  readonly error?: RegExp;
  /** The highest cost, as a multiple of the normal one. */
  readonly maxFactor?: number;
  readonly page: string;
  readonly sentence: string;
}

/** Clients and edges are back within a handshake timeout and a pause after a dispatcher's return (guarantees.md). */
const RECONNECT_MS = 10_000;

const ANY = /./;
const DISPATCHER = /^(dispatcher|edge2?|central\d|node\d)$/;
const CLUSTER_UPGRADE = /^(replicated|fixed-home): upgrade$/;
const RESTART = /: (upgrade|rolling restart|restart \w+)$/;
const NOT_RUNNING =
  /^\S+ (Error: (connect ECONNREFUSED|(connect|read) ECONNRESET|write EPIPE|socket hang up)|503 .*is still starting)/;

/** HTTP requests that only one dispatcher can take. */
const httpTo = (machine: RegExp, workload: RegExp): Allowance[] => [
  {
    kind: 'failed',
    workload,
    during: RESTART,
    when: whileStopping(machine),
    error: /^\S+ 503 /,
    page: 'running.md',
    sentence: 'New requests get 503.',
  },
  {
    kind: 'failed',
    workload,
    during: RESTART,
    when: whileDown(machine),
    error: NOT_RUNNING,
    page: 'guarantees.md',
    sentence: 'Posts to it fail.',
  },
];

const FAILURES: readonly Allowance[] = [
  ...httpTo(/^dispatcher$/, /\/http-/),
  ...httpTo(/^edge$/, /^(streams|kinds)\/http-(?!command)/),
  ...httpTo(/^central1$/, /^push\/http-/),
  {
    kind: 'failed',
    workload: /\/http-/,
    during: CLUSTER_UPGRADE,
    when: whileAllDown(DISPATCHER),
    error: new RegExp(`^\\S+ 503 |${NOT_RUNNING.source}`),
    page: 'upgrading-from-1.5.md',
    sentence: 'HTTP requests fail from the shutdown of the last node until the first new node is ready.',
  },
  {
    kind: 'failed',
    workload: /\/amqp-connection$/,
    during: RESTART,
    when: whileStopping(DISPATCHER),
    error: /^Connection closed: 320 /,
    page: 'running.md',
    sentence: 'AMQP connections with reply code 320, so clients reconnect',
  },
  {
    kind: 'failed',
    workload: /\/amqp-(task|retry|call)$/,
    during: RESTART,
    when: whileDown(DISPATCHER),
    // A call whose reply queue has gone with its connection is aborted after this time.
    lagMs: 5000,
    error: /^(IllegalOperationError: Channel closed|channel closed|AbortError)/,
    page: 'guarantees.md',
    sentence: 'AMQP clients are disconnected when their node or the home stops',
  },
];

const COSTS: readonly Allowance[] = [
  {
    kind: 'oversubscribed',
    workload: /^streams\/(ticks|archive|trades)$/,
    during:
      /^relay: (upgrade|rolling restart|token expiry|\w+ (edge|edge2?-dispatchers|central1-edge)|freeze central\d)$/,
    when: wholeEvent,
    lagMs: DETECTION_MS + 60_000,
    maxFactor: 2,
    page: 'relay.md',
    sentence: 'It keeps such a stream open for 60 seconds after losing the edge',
  },
  {
    kind: 'overspent',
    workload: /^sources\/poll$/,
    during: /: (silence \w+|reset NATS)-NATS servers$/,
    when: wholeEvent,
    // The budget's period.
    lagMs: 60_000,
    maxFactor: 2,
    page: 'source-reference.md',
    sentence: 'A node that is cut off from NATS keeps its runner active',
  },
  {
    kind: 'overspent',
    workload: /^sources\/daily$/,
    during: /: upgrade$/,
    when: wholeEvent,
    // A stream is polled once its reader has reconnected.
    lagMs: RECONNECT_MS,
    maxFactor: 2,
    page: 'upgrading-from-1.5.md',
    sentence: 'an HTTP source polls each saved result once more',
  },
];

/** A call runs again at its resend, which follows the reconnect. */
const SECOND_RUN = {
  kind: 'repeated',
  workload: /^kinds\/resent-call$/,
  when: wholeEvent,
  lagMs: RECONNECT_MS,
} as const;

const REPEATS: readonly Allowance[] = [
  {
    ...SECOND_RUN,
    during: /: (token expiry|(kill|freeze) (provider|dispatcher|central\d|home|node)|\w+ provider-dispatchers)$/,
    page: 'calls.md',
    sentence:
      'The provider, or the dispatcher that has called it, crashes or loses its connection while a caller waits.',
  },
  {
    ...SECOND_RUN,
    during: /^relay: kill edge$/,
    page: 'calls.md',
    sentence: 'The caller reconnects to another dispatcher, or to one that has restarted.',
  },
  {
    ...SECOND_RUN,
    during: /^relay: (freeze edge|\w+ (edge-dispatchers|central1-edge))$/,
    page: 'relay.md',
    sentence: 'The edge moves the call to another central dispatcher or node',
  },
  {
    ...SECOND_RUN,
    during: /: (freeze NATS|kill NATS|\w+ (node-home|\w+-NATS servers))$/,
    page: 'cluster-reference.md',
    sentence: 'or if the owner of its request is lost',
  },
];

/** A gap arrives once its reader and its provider have reconnected. */
const GAP = { kind: 'dropped', workload: ANY, when: wholeEvent, lagMs: RECONNECT_MS } as const;

/** An edge fails over if it finds a provider at the other central dispatcher first. */
const EDGE_FAILOVER = {
  ...GAP,
  page: 'relay.md',
  sentence: 'without a new gap, if its link or provider returns first',
};

/** The readers of the events that `PROVIDERS` serve. */
const EVENTS = /trades|^streams\/(ticks|filter|group|role|events|handler-\d+)$|^kinds\/.*events|-recording$/;

const NEW_RUN = {
  ...GAP,
  page: 'guarantees.md',
  sentence: 'Every interruption of a run is a `gap`',
};

const GAPS: readonly Allowance[] = [
  {
    ...GAP,
    during: /^(single|relay): (upgrade|rolling restart|(restart|kill) (dispatcher|edge|central\d))$/,
    page: 'subscribers.md',
    sentence: 'the number is unknown: for example, the dispatcher has restarted',
  },
  {
    ...GAP,
    during:
      /^(replicated|fixed-home): (upgrade|rolling restart|restart (home|node)|outdated node|add and remove a node)$/,
    page: 'cluster.md',
    sentence: 'hands its streams to the other nodes. Subscribers of those streams get a gap.',
  },
  {
    ...GAP,
    during: /: ((kill|freeze) (home|node)|\w+ home-NATS servers)$/,
    page: 'cluster-reference.md',
    sentence:
      'The others take over after `grace`, or after `lease`. Subscribers see `stale`, then `live` with a `gap`.',
  },
  {
    ...GAP,
    during: /: \w+ NATS(-NATS servers)?$/,
    page: 'cluster-reference.md',
    sentence: 'Subscribers may see a brief `stale` status and a `gap`.',
  },
  {
    ...GAP,
    // The ring and the `linger` of the pushed streams cover these outages.
    workload: /^(?!push)/,
    during:
      /: (token expiry|freeze (dispatcher|edge|central\d)|\w+ (clients-\w+|edge2?-dispatchers|central1-edge|node-home))$/,
    page: 'guarantees.md',
    sentence:
      'A subscriber receives a `gap` for events that it misses because it is slow, disconnected, or behind a broken link.',
  },
  { ...NEW_RUN, workload: EVENTS, during: /: (\w+ provider(-dispatchers)?|provider deployment)$/ },
  { ...NEW_RUN, workload: /trades/, during: /: database outage$/ },
  { ...NEW_RUN, workload: /^plant\//, during: /: \w+ (dispatchers-)?plant$/ },
  { ...NEW_RUN, workload: /^kinds\/.*events/, during: /: frozen feed$/ },
  // The retries back off to 30 seconds.
  { ...NEW_RUN, workload: /^kinds\/declared-events$/, during: /: broken handler$/, lagMs: 35_000 },
  {
    ...GAP,
    workload: /trades|^kinds\/declared-events$/,
    during: /: start$/,
    page: 'guarantees.md',
    sentence: 'also has a gap before the first event of its first run',
  },
  {
    ...GAP,
    workload: /^kinds\/slow-(value|table)$/,
    during: ANY,
    when: always,
    page: 'guarantees.md',
    sentence: 'A reader of a value or of rows that is 5 seconds late skips to the newest, and receives a `gap`.',
  },
  {
    ...GAP,
    workload: /^streams\/latest$/,
    during: ANY,
    when: always,
    page: 'subscribers.md',
    sentence: 'The delivery mode and the overflow policy `latest` report the [events]',
  },
  {
    ...GAP,
    workload: /^queues\/defaults-late-group$/,
    during: ANY,
    when: always,
    page: 'queues.md',
    sentence: 'it begins at the oldest message, with a `gap` event for those that are deleted already',
  },
  {
    ...GAP,
    workload: /-recording$/,
    during: /^(replicated|fixed-home): start$/,
    page: 'queue-reference.md',
    sentence: 'a takeover of the queue, or a move of the stream to another node',
  },
  { ...EDGE_FAILOVER, workload: /^(streams|kinds)\//, during: /^relay: .*provider/ },
  {
    ...GAP,
    workload: /^sources\/feed$/,
    during: /: \w+ upstream(-dispatchers)?$/,
    lagMs: 60_000,
    page: 'source-reference.md',
    sentence: 'Reconnects with a backoff up to a minute. | `stale`, then `gap`',
  },
  {
    ...GAP,
    // The streams move to the node of the next runner.
    workload: /^sources\/poll$/,
    during: /^(replicated|fixed-home): \w+ upstream(-dispatchers)?$/,
    page: 'source-reference.md',
    sentence: "for 10 seconds also yields, so one node's lost route does not stop a source",
  },
];

const OLD_VIEWS: Allowance = {
  kind: 'outdated',
  workload: /-admin-view$/,
  during: CLUSTER_UPGRADE,
  when: wholeEvent,
  page: 'upgrading-from-1.5.md',
  sentence: 'A live admin view of 1.5.0 that moves to another old node stops updating until it reaches a new one.',
};

export const ALLOWANCES: readonly Allowance[] = [...FAILURES, ...COSTS, ...REPEATS, ...GAPS, OLD_VIEWS];

function describes(allowance: Allowance, { kind, workload, error, factor = 1 }: Violation): boolean {
  if (allowance.kind !== kind || !allowance.workload.test(workload)) return false;
  const attempts = error?.replace(/^Error: /, '').split('\n') ?? [];
  return factor <= (allowance.maxFactor ?? 1) && attempts.every((attempt) => allowance.error?.test(attempt));
}

export function allowanceFor(violation: Violation, ledger: Ledger, deployment: string): Allowance | undefined {
  const { at, since = -Infinity, until = at } = violation;
  return ALLOWANCES.filter((each) => describes(each, violation)).find(({ during, when, lagMs = 0 }) =>
    ledger
      .all('event')
      .filter(({ id }) => during.test(`${deployment}: ${id}`))
      // All readers have recovered before the next event begins.
      .filter((event) => violation.kind !== 'dropped' || event === ledger.eventAt(at))
      .flatMap((event) => when(event, ledger))
      .some(({ from, to }) => at >= from && since <= to + SLACK_MS && ledger.elapsed(to, until) <= lagMs + SLACK_MS),
  );
}
