import { TrunklineError } from '@trunkline/proto';
import type { Queues } from '../../../queues/index.js';
import { AmqpError } from '../../codec/reply.js';
import { applyEngineOptions } from '../queues/engine-options.js';
import { QueueArguments } from '../queues/queue-arguments.js';
import { Policies, Policy } from './policies.js';
import { decodePolicy, decodeQueueTerms, IMPORT_RECORD, recordKinds } from './records.js';

const MAX_LOGGED_NAMES = 10;
const WAITING =
  'AMQP queues keep their expired and failed messages, because no broker on this node serves their dead letter exchanges: restart with "amqp" on their home node, or delete them';

/**
 * Applies the stored arguments and policies to the AMQP queues of a dispatcher that runs no broker. A queue that has a
 * dead letter exchange, or whose rules are unknown, continues to await one.
 */
export function restoreWithoutBroker(queues: Queues): void {
  try {
    applyRules(queues);
  } catch (error) {
    if (!(error instanceof TrunklineError || error instanceof AmqpError)) throw error;
    queues.log.error({ failure: 'definition', error: error.message }, 'the rules of an AMQP queue cannot be read');
  }
  const waiting = [...queues.allStored()].filter(({ queue }) => queue.awaitsBroker);
  const names = waiting.slice(0, MAX_LOGGED_NAMES).map(({ declaration }) => declaration.name);
  if (waiting.length > 0) queues.log.warn({ queues: waiting.length, names }, WAITING);
}

function applyRules(queues: Queues): void {
  const policies = new Map<string, Policies>();
  for (const [key, bytes] of queues.untakenRecords) {
    // An interrupted import may have further policies.
    if (key.startsWith(IMPORT_RECORD)) return;
    if (!key.startsWith(recordKinds.policy)) continue;
    const { vhost, ...terms } = decodePolicy(bytes);
    if (!policies.has(vhost)) policies.set(vhost, new Policies());
    policies.get(vhost)!.put(new Policy(terms));
  }
  for (const [key, bytes] of queues.untakenRecords) {
    if (!key.startsWith(recordKinds.queue)) continue;
    const { vhost, name, args: table, levels } = decodeQueueTerms(bytes);
    const declared = QueueArguments.stored(table);
    const definition = policies.get(vhost)?.definitionFor(declared.type, name);
    const args = definition === undefined ? declared : declared.under(definition);
    for (const code of [Number(key.slice(recordKinds.queue.length)), ...levels.values()]) {
      const queue = queues.stored(code)?.queue;
      if (queue?.awaitsBroker !== true) continue;
      applyEngineOptions(queue, args);
      queue.awaitsBroker = args.deadLetterExchange !== undefined;
    }
  }
}
