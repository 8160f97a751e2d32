// Plans the takeover by a node that has missed a reload of the previous home. The store has the newer configuration, so
// it decides which queues are served, and with which settings.

import { listText } from '../../core/words.js';
import { Declaration } from '../../queues/declaration.js';
import type { QueueEntry, Queues } from '../../queues/index.js';
import type { ConfiguredQueue } from '../configuration.js';
import { labelOf, quoted } from './effect.js';
import {
  type Conflict,
  changedName,
  differingOptions,
  type QueuePlan,
  type Terms,
  type Wanted,
} from './queue-effects.js';

const CAUSE = "the previous home had a newer configuration: update this node's file and reload";

/** @param inMemory The codes of the in-memory queues that the previous home served, if they are known. */
export function planOutdated(
  wanted: Wanted,
  queues: Queues,
  terms: Terms,
  inMemory: readonly number[] | undefined,
): QueuePlan {
  const { isLocal, isRunning } = terms;
  const plan: QueuePlan = { conflicts: [], effects: [], replaced: [] };
  if (queues.store === undefined) return plan;
  const add = (kind: Conflict['kind'], { code, name }: Pick<ConfiguredQueue, 'code' | 'name'>, what: string) =>
    plan.conflicts.push({ kind, code, message: `queue ${labelOf(name, code)} ${what}, because ${CAUSE}` });
  const byCode = new Map(wanted.queues.map((queue) => [queue.code, queue]));
  const amqpNames = new Set<string>();
  const takesName = ({ amqp }: ConfiguredQueue) => {
    const { size } = amqpNames;
    return amqp === undefined || amqpNames.add(JSON.stringify([amqp.vhost, amqp.name])).size > size;
  };
  // A store of 1.0.0 has no marks for orphaned queues, so the older of two queues may still have the same AMQP name.
  for (const entry of [...queues.allStored()].sort((a, b) => b.queue.id - a.queue.id)) {
    const { declaration, orphaned } = entry;
    const { code, by } = declaration;
    const next = byCode.get(code);
    const names = next && isLocal(code) ? changedName(declaration, next) : undefined;
    if (by !== 'configuration') {
      takesName(declaration);
      if (next !== undefined) add('code', declaration, 'stays as it was declared at run time');
    } else if (names !== undefined) {
      // The file cannot tell a renamed queue from a different one.
      add('backlog', declaration, `is named ${names[0]}, not ${names[1]}, and is not served`);
    } else if (orphaned || !takesName(declaration)) {
      if (next !== undefined && isLocal(code)) add('backlog', declaration, 'stays orphaned');
    } else if (next === undefined || !isLocal(code)) {
      add(
        'stored',
        declaration,
        `is served here, although this node's file ${next ? 'gives it another home' : 'lacks it'}`,
      );
    } else if (!declaration.equals(new Declaration(next, by))) {
      add('stored', declaration, `keeps its stored ${differences(entry, next)}`);
    }
  }
  for (const queue of wanted.queues) {
    if (!isLocal(queue.code) || queues.stored(queue.code) !== undefined) continue;
    if (queue.options.storage === 'disk' || inMemory?.includes(queue.code) === false)
      add('backlog', queue, 'is not created');
    else if (!takesName(queue)) add('backlog', queue, 'is not served, as another queue has its AMQP name');
  }
  for (const code of inMemory ?? []) {
    if (queues.stored(code) === undefined && !(byCode.has(code) && isLocal(code)))
      add('backlog', { code, name: String(code) }, 'was added in memory, and is not served');
  }
  const text = `in-memory queues are not stored, so they follow this node's file, although ${CAUSE}`;
  if (!isRunning && inMemory?.length !== 0) plan.effects.push({ kind: 'warning', text });
  return plan;
}

function differences(entry: QueueEntry, next: ConfiguredQueue): string {
  const { declaration } = entry;
  const names = [
    ...(declaration.name === next.name ? [] : ['name']),
    ...(declaration.hasSameName(next) ? [] : ['amqp']),
    ...differingOptions(entry, next),
  ];
  return listText(names.map(quoted));
}
