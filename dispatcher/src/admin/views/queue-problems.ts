import type { Moment } from '../../core/columns.js';
import { originCodeOf } from '../../options/dead-letter-codes.js';
import { KEY_LIMITS } from '../../queues/groups/key-order.js';
import type { Group, QueueEntry } from '../../queues/index.js';
import type { AdminContext } from '../context.js';
import { deadLetterQueues, waitingDeadLetters } from '../dead-letter-queues.js';
import {
  type Backlog,
  BEHIND_AFTER,
  checkQueues,
  NEARLY_FULL,
  type QueueHealth,
  STUCK_AFTER,
} from '../health/queue-health.js';
import { blockedKeyText, bytesText, counted, durationText, exactText, shortName, virtualHostText } from '../words.js';
import type { ProblemList, Trouble } from './problems.js';

const HELD_ON_PURPOSE =
  ' No action is needed if an AMQP worker holds the message on purpose, as Celery does for countdown and eta.';

const ORDER_BY_KEY =
  ' If the failures of one tenant delay the retries of others, publish with the tenant as key, and set "order": "key" in the configuration.';

/** @limit Consumer groups whose age the problem list checks | {count} | Further groups are not listed as behind. */
const MAX_AGES = 1000;

type GroupProblem = Pick<Trouble, 'kind' | 'text' | 'messages' | 'advice' | 'command' | 'severity'>;

/**
 * Adds problems for nearly full queues, dead letters, messages that keep failing, and backlogs that are not moving.
 * @param maxQueues Maximum number of queues to report, because each may need a read from the store.
 */
export async function addQueueProblems(
  dispatcher: AdminContext,
  problemList: ProblemList,
  at: Moment,
  maxQueues: number,
): Promise<void> {
  const { core, queues } = dispatcher;
  const deadLetters = deadLetterQueues(dispatcher);
  const moving: (readonly [QueueEntry, Backlog])[] = [];
  const reported = new Set<Group | undefined>();
  await core.background.each((await checkQueues(dispatcher, deadLetters)).entries(), ([entry, health]) => {
    const { code } = entry.declaration;
    const add = (problem: Omit<Trouble, 'subscribers'>) =>
      problemList.add({ ...problem, subscribers: 0, code, text: `${queueTitle(entry.declaration)}: ${problem.text}` });
    if (health.fill >= NEARLY_FULL) add({ ...fullProblem(entry, health), since: 0 });
    for (const group of health.keyFill >= NEARLY_FULL ? entry.queue.groups.values() : []) {
      const problem = keyLimitProblem(group, code);
      if (problem !== undefined) add({ ...problem, since: 0, group: group.name });
    }
    for (const backlog of health.backlogs) {
      // That problem explains why the backlog does not move.
      if (backlog.hasConsumer && backlog.group?.isNamed && backlog.group.keyLimit !== undefined) continue;
      const problem = backlogProblem(backlog, code);
      if (problem === undefined) {
        moving.push([entry, backlog]);
        continue;
      }
      const { group, unattendedMs, standstillMs } = backlog;
      add({
        ...problem,
        since: Math.round(at.date - (unattendedMs || standstillMs)),
        ...(group && { group: group.name }),
      });
      reported.add(group);
    }
    return undefined;
  });
  for (const [entry, backlog] of moving.slice(0, MAX_AGES)) {
    const age = await backlog.dueAge();
    if (age >= BEHIND_AFTER) problemList.add(behindProblem(entry, backlog, age));
  }
  const failing: QueueEntry[] = [];
  const others: QueueEntry[] = [];
  await core.background.each(queues.all(), (entry) => {
    const { queue } = entry;
    const groups = [...queue.allGroups()];
    if (groups.some(({ states }) => states.failingCount > 0)) failing.push(entry);
    else if (groups.some(isUnread) || (deadLetters.has(entry) && waitingDeadLetters(queue) > 0)) others.push(entry);
    return undefined;
  });
  for (const entry of [...failing, ...others].slice(0, maxQueues)) {
    const { queue, declaration } = entry;
    const { code } = declaration;
    const oldest = await queue.chunks.oldest().catch(() => undefined);
    const since = oldest === undefined ? 0 : Math.round(at.date - Math.max(0, queue.time() - oldest));
    const name = queueTitle(declaration);
    const common = { since, subscribers: 0, code };
    const dead = deadLetters.has(entry) ? waitingDeadLetters(queue) : 0;
    if (dead > 0) {
      problemList.add({
        ...common,
        kind: 'dead',
        text: `${counted(dead, 'dead letter')} in ${name}`,
        messages: dead,
        advice: `The attributes of each message give the reason for its failure. To retry the messages, run trunkline redrive ${code}.${declaration.by === 'amqp' ? ' If this is a work queue behind a delay queue, start its consumer instead.' : ''}`,
        command: `trunkline peek ${code}`,
      });
    }
    for (const group of queue.allGroups()) {
      for (const problem of [
        failingProblem(group, declaration),
        reported.has(group) ? undefined : unreadProblem(group, code),
      ]) {
        if (problem === undefined) continue;
        problemList.add({ ...common, ...problem, text: `${name}: ${problem.text}`, group: group.name });
      }
    }
  }
}

/** AMQP clients know a queue by its virtual host and name. Its code is only an internal number. */
export function queueTitle({ name, code, by, amqp }: QueueEntry['declaration']): string {
  return `${shortName(name)} (${by === 'amqp' && amqp !== undefined ? virtualHostText(amqp.vhost) : code})`;
}

const groupText = (name: string): string => (name === '' ? 'a consumer without a group' : `group ${shortName(name)}`);

const peekCommand = (code: number, sequence: number): string =>
  `trunkline peek ${code} --after ${sequence - 1} --limit 1`;

function fullProblem({ queue, declaration }: QueueEntry, { limit, fill }: QueueHealth): GroupProblem {
  const { option, unit, used, max, drops } = limit!;
  const amount =
    unit === 'bytes' ? `${bytesText(used)} of ${bytesText(max)}` : `${exactText(used)} of ${counted(max, 'message')}`;
  const effect = drops ? 'drops its oldest messages' : 'rejects publishes';
  const remedy =
    queue.groups.size === 0
      ? 'It keeps all messages until it has a consumer group, so start a consumer with a group'
      : 'Add, repair or resume consumers, delete groups that are no longer used';
  return {
    kind: 'full',
    text: `${Math.floor(100 * fill)}% full, ${amount}`,
    messages: unit === 'bytes' ? queue.depth : used,
    advice:
      declaration.by === 'dispatcher'
        ? `At its limit, failed messages stay in queue ${originCodeOf(declaration.code)}. Redrive or purge the dead letters, or raise ${option} of that queue.`
        : `At its limit, the queue ${effect}. ${remedy}, or raise ${option}.`,
    command: 'trunkline queues',
  };
}

function behindProblem({ declaration }: QueueEntry, { group, messages }: Backlog, age: number): Trouble {
  const who = group === undefined ? 'the queue' : groupText(group.name);
  return {
    kind: 'backlog',
    text: `${queueTitle(declaration)}: ${who} is behind, a message has been due for ${durationText(age)}`,
    since: 0,
    subscribers: 0,
    messages,
    advice:
      declaration.options.rate === undefined
        ? 'Add consumers or raise their concurrency, unless the queue is meant to be processed in batches.'
        : 'The option "rate" limits the job starts. Raise it, or add consumers if the group does not reach it.',
    command: 'trunkline queues',
    code: declaration.code,
    ...(group && { group: group.name }),
  };
}

function backlogProblem(backlog: Backlog, code: number): GroupProblem | undefined {
  const { group, messages, oldest, hasConsumer, stalledMs, unattendedMs } = backlog;
  if (unattendedMs === 0 && stalledMs < STUCK_AFTER) return undefined;
  const command = peekCommand(code, oldest);
  if (group === undefined || !hasConsumer) {
    const what = group === undefined ? 'no consumers' : `${groupText(group.name)} has no consumers`;
    const otherwise = group === undefined ? 'stop the publishers' : 'delete the group if it is no longer used';
    return {
      kind: 'unread',
      severity: 'warning',
      text: `${what}, ${counted(messages, 'message')} waiting${unattendedMs > 0 && backlog.isGrowing ? ' and the backlog is growing' : ''}`,
      messages,
      advice: `Start a consumer and check its log, or ${otherwise}.`,
      command,
    };
  }
  if (group.hasUnselected && isUnread(group)) return { ...unreadProblem(group, code)!, severity: 'warning' };
  if (backlog.rejectsAll) {
    const unfinished = group.waitingCount + group.inFlightCount;
    return {
      kind: 'stuck',
      text: `${groupText(group.name)} is stuck because its consumers reject every message, with ${exactText(unfinished)} unfinished`,
      messages: unfinished,
      advice:
        "Check the consumers' logs for the error. After fixing it, end the retry delays with trunkline redeliver.",
      command,
    };
  }
  // Failing messages have their own problem, which does not cover others that wait behind them.
  if (group.states.firstFailing === oldest && messages <= group.states.failingCount) return undefined;
  const counts = `${exactText(group.inFlightCount)} unacknowledged and ${exactText(group.readyCount)} waiting`;
  return {
    kind: 'stuck',
    text: `${groupText(group.name)} is stuck at message ${oldest}, with ${counts}`,
    messages,
    advice: `Check whether a consumer hangs. Restarting it redelivers the messages that it has not acknowledged.${group.rules.deal === 'turns' ? HELD_ON_PURPOSE : ''}`,
    command,
  };
}

function keyLimitProblem({ name, keyLimit, keyOrder, waitingCount }: Group, code: number): GroupProblem | undefined {
  if (keyOrder === undefined) return undefined;
  const { usage, longestBlocked: blocked } = keyOrder;
  if (usage.fill < NEARLY_FULL) return undefined;
  const state =
    keyLimit === undefined
      ? `has used ${Math.floor(100 * usage.fill)}% of ${KEY_LIMITS[usage.limit]}`
      : `reads no new messages because it has reached ${KEY_LIMITS[keyLimit]}`;
  const cause = blocked === undefined ? '' : `, with ${blockedKeyText({ ...blocked, key: shortName(blocked.key) })}`;
  return {
    kind: keyLimit === undefined ? 'full' : 'stuck',
    text: `${groupText(name)} ${state}${cause}`,
    messages: waitingCount,
    advice: `At the limit, new messages of all keys wait. Repair the jobs that fail, or remove the backlog of a key with trunkline purge ${code} --filter. A scheduled message counts as unfinished until it has run.`,
    command: 'trunkline queues',
  };
}

function failingProblem(group: Group, declaration: QueueEntry['declaration']): GroupProblem | undefined {
  const { name, states, keyOrder } = group;
  const { firstFailing, failingCount } = states;
  if (firstFailing === undefined) return undefined;
  const more =
    failingCount > 1 ? `, and ${counted(failingCount - 1, 'more message keeps', 'more messages keep')} failing` : '';
  return {
    kind: 'failing',
    text: `message ${firstFailing} has failed ${states.countOf(firstFailing)} times in ${groupText(name)}${more}`,
    messages: failingCount,
    advice: `Check the consumer's log for errors and for jobs that outlast ackTimeout, then fix the consumer or remove the message. Set maxDeliveries to move failing messages aside.${keyOrder !== undefined || declaration.servesAmqp ? '' : ORDER_BY_KEY}`,
    command: peekCommand(declaration.code, firstFailing),
  };
}

function isUnread({ name, members, paused, waitingCount, hasUnselected }: Group): boolean {
  return name !== '' && waitingCount > 0 && (paused || members.length === 0 || hasUnselected);
}

function unreadProblem(group: Group, code: number): GroupProblem | undefined {
  if (!isUnread(group)) return undefined;
  const { name, paused, members, waitingCount } = group;
  const [what, advice] = paused
    ? ['is paused', 'Consumers receive no messages until you resume the group with trunkline resume.']
    : members.length === 0
      ? [
          'has no consumers',
          'The backlog is retained until a consumer connects. Start one, or delete the group if it is no longer used.',
        ]
      : [
          'has messages that the roles of its consumers may not see',
          'The messages are retained until a consumer with another role connects. To skip them, give the group a filter.',
        ];
  const quoted = /^[\w.-]+$/.test(name) ? name : `'${shortName(name).replaceAll("'", `'\\''`)}'`;
  return {
    kind: 'unread',
    text: `group ${shortName(name)} ${what}, ${counted(waitingCount, 'message waiting', 'messages waiting')}`,
    messages: waitingCount,
    advice,
    command: paused ? `trunkline resume ${code} --group ${quoted}` : `trunkline peek ${code} --after ${group.position}`,
  };
}
