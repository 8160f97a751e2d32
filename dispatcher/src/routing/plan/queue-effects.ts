import { counted, durationText, exactText, listText } from '../../core/words.js';
import { automaticCodeOf, deadLetterCodeOf } from '../../options/dead-letter-codes.js';
import { sameValue } from '../../options/json.js';
import { Declaration, type QueueDeclaration } from '../../queues/declaration.js';
import type { QueueEntry, QueueName, Queues } from '../../queues/index.js';
import type { ConfiguredQueue } from '../configuration.js';
import type { ServiceDefinition } from '../service.js';
import { deletionOf, isSizeLimit, measureDeletion } from './deleted-messages.js';
import { type Effect, labelOf, quoted, Refusal } from './effect.js';

// Compares a configuration or a declaration with the stored queues. Startup, reload, a standby's reload, a takeover,
// `trunkline check` and `trunkline declare` all decide here.

/** The part of a configuration that concerns stored queues. */
export interface Wanted {
  readonly services: readonly Pick<ServiceDefinition, 'from' | 'to' | 'name'>[];
  readonly queues: readonly ConfiguredQueue[];
}

/** A setting that would delete stored messages, or give them to a different queue. */
export interface Conflict {
  /**
   * `code` and `name`: a queue that was declared at run time has the service code or the AMQP name. `storage` and
   * `limit`: the new options would delete messages. `backlog`: the code has the messages of a different queue.
   * `stored`: the stored declaration is newer than the configuration.
   */
  readonly kind: 'code' | 'name' | 'storage' | 'limit' | 'backlog' | 'stored';
  /** Service code of the configured queue or service. */
  readonly code: number;
  /** Describes the conflict and names the command that resolves it. */
  readonly message: string;
  /** Whether only size limits are in conflict, and they would delete only processed messages. */
  readonly trimsHistory?: boolean;
}

export interface QueuePlan {
  readonly conflicts: Conflict[];
  /** The effects of the settings that are not in conflict. */
  readonly effects: Effect[];
  /** The codes of the empty queues that are deleted, because a different queue gets their code. */
  readonly replaced: number[];
}

export interface Terms {
  /** Whether this node stores the configured queue with the given code. */
  readonly isLocal: (code: number) => boolean;
  /** Whether limits may delete messages. */
  readonly discard?: boolean | undefined;
  /** Whether the configured in-memory queues exist already, so that one that does not is new. */
  readonly isRunning?: boolean | undefined;
  /** Whether the stored queues were configured by another node, so that no comparison of files shows what changes. */
  readonly isTakeover?: boolean | undefined;
}

/** Counts the messages that stricter limits delete. Without this step, a plan assumes that all of them are too old. */
export async function measureQueues(wanted: Wanted, queues: Queues): Promise<void> {
  for (const { code, options } of wanted.queues) {
    const queue = queues.stored(code)?.queue;
    if (queue !== undefined) await measureDeletion(queue, options);
  }
}

export function planQueues(wanted: Wanted, queues: Queues, terms: Terms): QueuePlan {
  const { isLocal, discard = false, isTakeover } = terms;
  const live = new Map(wanted.services.filter(({ from, to }) => from === to).map(({ from, name }) => [from, name]));
  const byCode = new Map(wanted.queues.map((queue) => [queue.code, queue]));
  const byName = new Map(
    wanted.queues.flatMap(({ code, amqp }) => (amqp && isLocal(code) ? [[nameOf(amqp), code]] : [])),
  );
  const moves = new Moves(wanted.queues, queues);
  const plan: QueuePlan = { conflicts: [], effects: [], replaced: [] };
  for (const entry of queues.allStored()) {
    const { code, by, amqp, options } = entry.declaration;
    const [service, next] = [live.get(code), byCode.get(code)];
    const stored = queues.storedCount(entry);
    if (by !== 'configuration') {
      // A configured queue replaces one that an operator declared, but cannot change its storage on the same node.
      const takesOver = by === 'admin' && (!isLocal(code) || next?.options.storage === options.storage);
      const owner = service === undefined ? next && !takesOver && titleOf(next) : `the live service ${quoted(service)}`;
      if (owner) {
        plan.conflicts.push(codeConflict(entry, owner));
        continue;
      }
      const named = amqp && byName.size > 0 ? byName.get(nameOf(amqp)) : undefined;
      if (named !== undefined) plan.conflicts.push(nameConflict(entry, named));
    }
    if (next !== undefined && isLocal(code)) {
      const known = plan.conflicts.length;
      const isRename = by === 'configuration' && !entry.orphaned && !moves.involve(entry.declaration, next);
      addRedeclaration(plan, entry, next, { isRename, discard, stored, command: 'reload' });
      if (isTakeover && plan.conflicts.length === known) plan.effects.push(...changesAtTakeover(entry, next));
    } else if (by === 'configuration' ? !entry.orphaned : next !== undefined) {
      const newCode = moves.destinationOf(entry.declaration);
      if (stored > 0) plan.effects.push(hiding(entry, stored, next, newCode));
      else if (isTakeover) plan.effects.push(byNewHome(entry.declaration, 'is orphaned by'));
      if (next !== undefined) plan.effects.push(...lostGroups(entry, 'moves to another node'));
      else if (newCode !== undefined) plan.effects.push(...lostGroups(entry, `gets the code ${newCode}`));
      else if (!entry.queue.durable && stored === 0)
        plan.effects.push(...lostGroups(entry, 'is removed, and would return'));
      plan.effects.push(...endedConsumers(entry));
    }
  }
  const isNew = ({ code, options }: ConfiguredQueue) =>
    plan.replaced.includes(code) || (!queues.stored(code) && (terms.isRunning || options.storage === 'disk'));
  for (const entry of queues.allStored()) {
    const { code, by, options } = entry.declaration;
    const target = byCode.get(deadLetterCodeOf(options));
    const isOrphaned = byCode.has(code) ? !isLocal(code) : by === 'configuration';
    if (isOrphaned && entry.queue.depth > 0 && target !== undefined && isLocal(target.code) && isNew(target))
      plan.conflicts.push(deadLetterConflict(entry, target));
  }
  return plan;
}

/** Plans `trunkline declare`. */
export function planDeclaration(queues: Queues, next: QueueDeclaration, discard: boolean): QueuePlan {
  const plan: QueuePlan = { conflicts: [], effects: [], replaced: [] };
  const entry = queues.stored(next.code);
  if (entry !== undefined) {
    const terms = {
      isRename: entry.served,
      discard,
      stored: queues.storedCount(entry),
      command: `declare ${next.code}`,
    };
    addRedeclaration(plan, entry, next, terms);
  }
  if (entry !== undefined && plan.replaced.length === 0) return plan;
  for (const other of queues.allStored()) {
    if (!other.served && other.queue.depth > 0 && other.declaration.options.deadLetter === next.code)
      plan.conflicts.push(deadLetterConflict(other, next));
  }
  return plan;
}

/** An orphaned queue knows its dead letter queue only by code, and its messages still expire. */
function deadLetterConflict(orphan: QueueEntry, { code, name }: QueueDeclaration): Conflict {
  const { declaration } = orphan;
  const source = `the orphaned queue ${labelOf(declaration.name, declaration.code)}`;
  const remedy = `give it another code, restore that queue as well, or delete it with "trunkline delete ${declaration.code}"`;
  const message = `the new queue ${labelOf(name, code)} would receive the dead letters of ${source}: ${remedy}`;
  return { kind: 'backlog', code, message };
}

const nameOf = ({ vhost, name }: QueueName) => `${quoted(name)} in the virtual host ${quoted(vhost)}`;
const titleOf = ({ name, options }: Pick<ConfiguredQueue, 'name' | 'options'>) =>
  `the queue ${quoted(name)} ${options.storage === 'disk' ? 'on disk' : 'in memory'}`;
const messagesOf = (count: number) => counted(count, 'stored message');

/** The display name and the AMQP name of a queue, where it has them. */
const namesOf = ({ code, name, amqp }: QueueDeclaration) =>
  [name === String(code) ? undefined : quoted(name), amqp && nameOf(amqp)] as const;

/** Returns the old and the new name if they differ. The display name decides, and a queue without a name matches any. */
export function changedName(before: QueueDeclaration, after: QueueDeclaration): readonly [string, string] | undefined {
  const [old, next] = [namesOf(before), namesOf(after)];
  const index = old.findIndex((name, at) => name !== undefined && next[at] !== undefined);
  return old[index] === next[index] ? undefined : [old[index]!, next[index]!];
}

/** The names that a configuration takes from one code and gives to another. */
class Moves {
  private readonly destinations = new Map<string, number>();

  constructor(wanted: readonly QueueDeclaration[], queues: Queues) {
    const arriving = new Map<string | undefined, number>();
    const byCode = new Map(wanted.map((queue) => [queue.code, namesOf(queue)]));
    for (const [code, names] of byCode) {
      const stored = queues.stored(code)?.declaration;
      for (const name of names) if (!stored || !namesOf(stored).includes(name)) arriving.set(name, code);
    }
    if (arriving.size === 0) return;
    for (const { declaration, orphaned } of queues.allStored()) {
      for (const name of orphaned ? [] : namesOf(declaration)) {
        if (name !== undefined && arriving.has(name) && !byCode.get(declaration.code)?.includes(name))
          this.destinations.set(name, arriving.get(name)!);
      }
    }
  }

  involve(before: QueueDeclaration, after: QueueDeclaration): boolean {
    return changedName(before, after)?.some((name) => this.destinations.has(name)) ?? false;
  }

  destinationOf(queue: QueueDeclaration): number | undefined {
    const [name, amqp] = namesOf(queue);
    return this.destinations.get(name ?? amqp ?? '');
  }
}

function codeConflict({ declaration }: QueueEntry, owner: string): Conflict {
  const { code } = declaration;
  const remedy = `delete it with "trunkline delete ${code}" and reload, or change the code in the configuration`;
  const message = `${titleOf(declaration)}, declared at run time, has the code ${code} of ${owner}: ${remedy}`;
  return { kind: 'code', code, message };
}

function nameConflict({ declaration: other }: QueueEntry, code: number): Conflict {
  const remedy = `delete it with "trunkline delete ${other.code}" and reload, or change the name in the configuration`;
  const message = `queue ${code} cannot be named ${nameOf(other.amqp!)}: queue ${other.code} has that name; ${remedy}`;
  return { kind: 'name', code, message };
}

export function differingOptions({ declaration }: QueueEntry, next: QueueDeclaration): string[] {
  const [stored, wanted] = [declaration, new Declaration(next, declaration.by)];
  const names = Object.keys({ ...stored.options, ...wanted.options }) as (keyof typeof stored.options)[];
  return names.filter((name) => !sameValue(stored.options[name], wanted.options[name]));
}

function byNewHome({ code, name }: QueueDeclaration, change: string): Effect {
  return { kind: 'warning', code, text: `queue ${labelOf(name, code)} ${change} the configuration of its new home` };
}

function changesAtTakeover(entry: QueueEntry, next: QueueDeclaration): Effect[] {
  const options = differingOptions(entry, next).map(quoted);
  return [
    ...(entry.orphaned ? [byNewHome(next, 'was orphaned, and is restored by')] : []),
    ...(options.length > 0 ? [byNewHome(next, `gets another ${listText(options)} from`)] : []),
  ];
}

function hiding(
  entry: QueueEntry,
  count: number,
  next: ConfiguredQueue | undefined,
  newCode: number | undefined,
): Effect {
  const { queue, declaration } = entry;
  const { code, name } = declaration;
  const cause =
    next !== undefined
      ? 'moves to another node without its messages'
      : newCode === undefined
        ? 'is removed'
        : `gets the code ${newCode}, but its messages stay with ${code}`;
  const end = queue.durable ? 'until you restore the entry' : 'and they are lost when the dispatcher exits';
  const limits = (['maxAge', 'messageTtl', 'retain'] as const)
    .filter((limit) => queue.options[limit] > 0)
    .map((limit) => `${quoted(limit)} (${durationText(queue.options[limit])})`);
  const expiry = limits.length === 0 ? '' : `; meanwhile they still expire by ${listText(limits)}`;
  const text = `queue ${labelOf(name, code)} ${cause}: clients cannot reach its ${messagesOf(count)} ${end}${expiry}`;
  return { kind: 'hidden', code, count, text };
}

const groupsOf = ({ queue }: QueueEntry) => `the consumer groups ${listText([...queue.groups.keys()].map(quoted))}`;

function lostGroups(entry: QueueEntry, change: string): Effect[] {
  const { code, name } = entry.declaration;
  if (entry.queue.groups.size === 0) return [];
  const remedy = 'start a consumer of each group before you publish, or a later group misses messages';
  return [
    { kind: 'warning', code, text: `queue ${labelOf(name, code)} ${change} without ${groupsOf(entry)}: ${remedy}` },
  ];
}

function endedConsumers({ queue, declaration: { code, name } }: QueueEntry): Effect[] {
  const count = [...queue.allGroups()].reduce((sum, { members }) => sum + members.length, 0);
  const text = `queue ${labelOf(name, code)}: ${counted(count, 'consumer ends', 'consumers end')} with SERVICE_REMOVED`;
  return count === 0 ? [] : [{ kind: 'ended', code, text }];
}

interface Redeclaration {
  /** Whether another name is a new name of the same queue. */
  readonly isRename: boolean;
  readonly discard: boolean;
  /** Number of messages in the queue and its automatic dead letter queue. */
  readonly stored: number;
  readonly command: string;
}

function addRedeclaration(plan: QueuePlan, entry: QueueEntry, next: QueueDeclaration, terms: Redeclaration): void {
  const { queue, declaration, served, orphaned } = entry;
  const { code } = declaration;
  const { storage } = queue.options;
  const label = labelOf(next.name, code);
  const names = changedName(declaration, next);
  const count = terms.stored;
  if (names !== undefined && !terms.isRename && count > 0) {
    const holders = [...(queue.depth > 0 ? [code] : []), ...(count > queue.depth ? [automaticCodeOf(code)] : [])];
    const commands = served ? holders.map((each) => `"trunkline purge ${each}"`) : [`"trunkline delete ${code}"`];
    const others = `give it another code, or delete them with ${listText(commands)}`;
    const rename = `to rename the queue, serve it as ${names[0]} first, and then change only this name`;
    const message = `the queue ${names[1]} would receive the ${messagesOf(count)} of the queue ${names[0]}, which has the code ${code}: ${others}; ${rename}`;
    plan.conflicts.push({ kind: 'backlog', code, message });
    return;
  }
  // An operator who moves a declared queue into the configuration may give it a new name, and its consumers go on.
  if (names !== undefined && !terms.isRename && !(served && declaration.by === 'admin')) {
    const text = `queue ${label} replaces the empty queue ${names[0]}, and starts without ${groupsOf(entry)}`;
    if (queue.groups.size > 0) plan.effects.push({ kind: 'warning', code, text }, ...endedConsumers(entry));
    if (storage === next.options.storage || !served) {
      plan.replaced.push(code);
      return;
    }
  }
  if (storage !== next.options.storage) {
    if (!served && count === 0) {
      plan.effects.push(...lostGroups(entry, 'changes its storage, and starts'));
      return;
    }
    const remedy = `keep "storage": "${storage}", or remove the queue from the configuration, run "trunkline delete ${code}" and add it again`;
    const reason =
      count === 0
        ? ' while it is served: restart the dispatcher while the queue is empty'
        : `, because that would delete its messages: ${remedy}`;
    const message = `the storage of queue ${code} cannot be changed${reason}`;
    plan.conflicts.push({ kind: 'storage', code, message });
    return;
  }
  if (orphaned && count > 0)
    plan.effects.push({ kind: 'restored', code, count, text: `queue ${label} serves its ${messagesOf(count)} again` });
  const [oldAmqp, newAmqp] = [namesOf(declaration)[1], namesOf(next)[1]];
  const isAmqpRenamed = oldAmqp !== undefined && newAmqp !== undefined && oldAmqp !== newAmqp;
  if ((declaration.name !== next.name || isAmqpRenamed) && count + queue.groups.size > 0) {
    const change = isAmqpRenamed
      ? `${label} gets the AMQP name ${newAmqp}`
      : `${labelOf(declaration.name, code)} becomes ${quoted(next.name)}`;
    const groups = queue.groups.size === 0 ? '' : ` and ${groupsOf(entry)}`;
    plan.effects.push({
      kind: 'passed',
      code,
      count,
      text: `queue ${change}, and keeps its ${messagesOf(count)}${groups}`,
    });
  }
  addDeletion(plan, entry, next, terms);
}

function addDeletion(plan: QueuePlan, { queue }: QueueEntry, next: QueueDeclaration, terms: Redeclaration): void {
  const deletion = deletionOf(queue, next.options);
  if (deletion === undefined) return;
  const { code, name, options } = next;
  const { limits, count, isExact } = deletion;
  const subject = `${listText(limits.map(quoted))} of queue ${code}${name === String(code) ? '' : ` (${name})`}`;
  const moved = limits.includes('messageTtl') && deadLetterCodeOf(options) !== 0;
  const others = count < queue.depth ? ` of ${exactText(queue.depth)}` : '';
  const loss = `${isExact ? '' : 'about '}${exactText(count)}${others} stored message${queue.depth === 1 ? '' : 's'}`;
  const rest = moved ? `${loss}, and move the expired ones to queue ${options.deadLetter}` : loss;
  if (terms.discard) {
    plan.effects.push({ kind: 'deleted', code, count, text: `${subject} will delete ${rest}` });
    return;
  }
  // Consuming does not help against a limit on processed messages, and a purge would also delete the unfinished ones.
  const avoid =
    terms.command !== 'reload'
      ? 'a declaration replaces all options, and an omitted one gets its default; repeat the options that should stay'
      : limits.includes('deadLetter')
        ? `keep "deadLetter" until the expired messages have moved to queue ${queue.options.deadLetter}`
        : queue.options.retain > 0
          ? 'keep the previous limit'
          : `consume them, run "trunkline purge ${code}"`;
  const message = `${subject} would delete ${rest}: ${avoid}, or apply the limit with "trunkline ${terms.command} --discard"`;
  const trimsHistory = options.full !== 'dropOldest' && limits.every(isSizeLimit);
  plan.conflicts.push({ kind: 'limit', code, message, trimsHistory });
}

/** Returns the configured queues without the settings that are in conflict, so that the stored queues stay as they are. */
export function withoutConflicts(wanted: Wanted, queues: Queues, conflicts: readonly Conflict[]): ConfiguredQueue[] {
  const resolved = new Map(wanted.queues.map((queue) => [queue.code, queue]));
  for (const { kind, code, trimsHistory } of conflicts) {
    if (kind === 'stored') {
      resolved.set(code, queues.stored(code)!.declaration);
      continue;
    }
    const queue = resolved.get(code);
    if (queue === undefined) continue;
    if (kind === 'code' || kind === 'backlog') resolved.delete(code);
    else if (kind === 'name') resolved.set(code, { ...queue, amqp: undefined });
    else {
      const stored = queues.stored(code)!.declaration.options;
      const { maxMessages, maxBytes } = stored;
      resolved.set(code, { ...queue, options: trimsHistory ? { ...queue.options, maxMessages, maxBytes } : stored });
    }
  }
  return [...resolved.values()];
}

/** Whether a conflict prevents startup. Otherwise the stored queue keeps its code or size limits, so nothing is lost. */
export const preventsStartup = ({ kind, trimsHistory }: Conflict): boolean => kind !== 'code' && !trimsHistory;

/** @throws TrunklineError CONFIG_INVALID or OPTION_INVALID, which names every conflict. */
export function refuse(conflicts: readonly Conflict[], advice = ''): void {
  const [first] = conflicts;
  if (first === undefined) return;
  const code = first.kind === 'storage' || first.kind === 'name' ? 'OPTION_INVALID' : 'CONFIG_INVALID';
  throw new Refusal(
    code,
    conflicts.map(({ message }) => message),
    advice,
  );
}
