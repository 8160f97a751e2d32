import type { Group, Queue, QueueEntry } from '../../queues/index.js';
import type { QueueLimit } from '../amqp/broker.js';
import type { AdminContext } from '../context.js';
import { BacklogWatch } from './backlog-watch.js';

// The problem list and the metrics both report from `checkQueues`. The shipped alerts repeat the first three thresholds.

/** The fraction of a size limit from which a queue is nearly full. */
export const NEARLY_FULL = 0.8;
/** Time after which a group that makes no progress is stuck, in ms. */
export const STUCK_AFTER = 300_000;
/** Time for which a due message may wait for a consumer before its queue is behind, in ms. */
export const BEHIND_AFTER = 600_000;
/** Time for which a backlog may grow without a consumer, as during a deployment, in ms. */
const UNATTENDED_AFTER = 60_000;
/** Maximum number of unread messages that one check examines for delays. */
const MAX_SEARCHED = 8192;

/** The state of a backlog with a message that is due, or that failing consumers have rejected. */
export interface Backlog {
  /** Undefined if the queue has no groups. */
  readonly group: Group | undefined;
  readonly messages: number;
  readonly hasConsumer: boolean;
  /** Whether every consumer has rejected its last several messages. `oldest` is then one of the rejected ones. */
  readonly rejectsAll: boolean;
  /** Sequence number of the oldest unfinished message that is due. */
  readonly oldest: number;
  /** The time for which that message has been the oldest, or the consumers have acknowledged nothing, in ms. */
  readonly standstillMs: number;
  /** `standstillMs`, or 0 if the backlog has no group or is unattended. */
  readonly stalledMs: number;
  /** The time without a consumer in ms, if the backlog has grown in that time and the time is too long. Otherwise 0. */
  readonly unattendedMs: number;
  /** Whether the queue has stored a message in the last few minutes. */
  readonly isGrowing: boolean;
  /** Reads the time for which the oldest message that no consumer has started has been due, in ms. */
  dueAge(): Promise<number>;
}

export interface QueueHealth {
  /** The size limit to which the queue is closest, if it has one. */
  readonly limit: QueueLimit | undefined;
  /** The used fraction of that limit. */
  readonly fill: number;
  /** The used fraction of the limits of an ordered queue, in the group that is closest to one. */
  readonly keyFill: number;
  readonly backlogs: readonly Backlog[];
}

const watches = new WeakMap<Queue, ReadonlyMap<Group | undefined, BacklogWatch>>();

/** Observes the backlogs. Their durations are measured between calls, so a daemon calls this every few seconds. */
export async function watchQueues({ core, queues }: AdminContext): Promise<void> {
  const undecided: BacklogWatch[] = [];
  await core.background.each(queues.all(), ({ queue }) => {
    if (queue.depth === 0) return void watches.delete(queue);
    const known = watches.get(queue);
    const current = new Map(groupsOf(queue).map((key) => [key, known?.get(key) ?? new BacklogWatch(queue, key)]));
    watches.set(queue, current);
    for (const watch of current.values()) if (watch.update(core.now())) undecided.push(watch);
    return undefined;
  });
  const budget = { left: MAX_SEARCHED };
  for (const watch of undecided.sort((a, b) => a.searchedAt - b.searchedAt || 0)) {
    if (budget.left <= 0 || core.stopping) break;
    await watch.search(budget, core.now());
  }
}

/** Returns the groups that should be making progress. Undefined stands for the first group, which does not exist yet. */
function groupsOf(queue: Queue): (Group | undefined)[] {
  const groups = [...queue.groups.values(), ...queue.privateGroups];
  // With `retain`, a queue without groups is a log for later replay.
  if (groups.length === 0) return queue.options.retain > 0 ? [] : [undefined];
  return groups.filter(({ paused }) => !paused);
}

/**
 * Returns the health of each queue that has messages.
 * @param deadLetters The dead letter queues, which need no consumer.
 */
export async function checkQueues(
  dispatcher: AdminContext,
  deadLetters: ReadonlySet<QueueEntry>,
): Promise<Map<QueueEntry, QueueHealth>> {
  const { core, queues, broker } = dispatcher;
  await watchQueues(dispatcher);
  const found = new Map<QueueEntry, QueueHealth>();
  await core.background.each(queues.all(), (entry) => {
    const { queue, declaration } = entry;
    const limits = declaration.by === 'amqp' ? (broker?.queueLimits?.(declaration.code) ?? []) : limitsOf(queue);
    const [limit] = limits.filter(({ used, max }) => used > 0 && max > 0).sort((a, b) => fillOf(b) - fillOf(a));
    const backlogs = [...(watches.get(queue)?.values() ?? [])]
      .flatMap((watch) => backlogOf(watch, core.now()) ?? [])
      .filter(({ hasConsumer }) => hasConsumer || !deadLetters.has(entry));
    let keyFill = 0;
    for (const { keyOrder } of queue.groups.values()) keyFill = Math.max(keyFill, keyOrder?.usage.fill ?? 0);
    if (limit !== undefined || backlogs.length > 0)
      found.set(entry, { limit, fill: limit === undefined ? 0 : fillOf(limit), keyFill, backlogs });
    return undefined;
  });
  return found;
}

const fillOf = ({ used, max }: QueueLimit): number => used / max;

function backlogOf(watch: BacklogWatch, now: number): Backlog | undefined {
  const { group, rejected, oldestSince, fruitlessSince = now, unattendedSince } = watch;
  const oldest = rejected ?? watch.oldest;
  if (oldest === undefined) return undefined;
  const alone = now - (unattendedSince ?? now);
  const unattendedMs = alone >= UNATTENDED_AFTER && watch.hasGrown ? alone : 0;
  const standstillMs = now - Math.min(oldestSince, fruitlessSince);
  const stalledMs = group === undefined || unattendedMs > 0 ? 0 : standstillMs;
  const hasConsumer = unattendedSince === undefined;
  const rejectsAll = rejected !== undefined;
  return {
    group,
    messages: watch.backlog,
    hasConsumer,
    rejectsAll,
    oldest,
    standstillMs,
    stalledMs,
    unattendedMs,
    isGrowing: now - watch.publishedAt < STUCK_AFTER,
    dueAge: () => watch.dueAge(),
  };
}

function limitsOf(queue: Queue): QueueLimit[] {
  const { depth, bytes, options } = queue;
  if (depth === 0) return [];
  const needed = neededCount(queue);
  const drops = options.full === 'dropOldest';
  return [
    { option: 'maxMessages', unit: 'messages', used: needed, max: options.maxMessages, drops },
    // The sizes of single messages are not in memory, so the average stands in for them.
    { option: 'maxBytes', unit: 'bytes', used: Math.round((bytes * needed) / depth), max: options.maxBytes, drops },
  ];
}

/** Counts the messages that cannot make room for new ones without a loss, as processed and retained messages do. */
function neededCount(queue: Queue): number {
  const { depth, groups, privateGroups, options } = queue;
  const keepsAll = groups.size === 0 && (options.full === 'refuse' || privateGroups.size === 0);
  if (keepsAll || (groups.size > 0 && options.retain === 0)) return depth;
  let needed = 0;
  for (const group of queue.allGroups()) needed = Math.max(needed, group.waitingCount + group.inFlightCount);
  return Math.min(depth, needed);
}
