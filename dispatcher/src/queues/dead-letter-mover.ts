import { automaticCodeOf, deadLetterCodeOf } from '../options/dead-letter-codes.js';
import { queueDefaults } from '../options/tables/queues.js';
import { Declaration } from './declaration.js';
import type { Confirm, PublishRefusal } from './publish/publisher.js';
import type { QueueEntry } from './queue-directory.js';
import type { DeadLetter } from './queue-host.js';
import type { Queues } from './queues.js';
import { deadCopy } from './redrive/dead-letter-attributes.js';
import { originId } from './redrive/origin-id.js';

const MISSING: PublishRefusal = { code: 'UNKNOWN_SERVICE', message: 'the queue does not exist', retryable: true };

/** Declares the automatic dead letter queue of a queue. It has the storage and size limits of its origin. */
export function automaticDeclaration({ code, name, options }: Declaration): Declaration {
  const { storage, maxMessages, maxBytes } = options;
  // A dead letter is larger than the message that its origin accepted.
  const own = { ...queueDefaults, storage, maxMessages, maxBytes, maxMessage: Number.MAX_SAFE_INTEGER };
  return new Declaration({ code: automaticCodeOf(code), name: `${name} (dead letters)`, options: own }, 'dispatcher');
}

/** Publishes dead letters to the queue that `deadLetter` names, or else to the automatic dead letter queue. */
export class DeadLetterMover {
  /** The last error code of each dead letter queue that is currently rejecting messages. */
  private readonly refusals = new Map<number, string>();

  constructor(private readonly queues: Queues) {}

  move(origin: QueueEntry, dead: DeadLetter, confirm: Confirm): void {
    const { queues } = this;
    const named = deadLetterCodeOf(origin.queue.options);
    const code = named || automaticCodeOf(origin.declaration.code);
    const target = named === 0 ? queues.openAutomatic(origin) : queues.find(named);
    if (target === undefined) {
      this.refused(code, MISSING, confirm);
      return;
    }
    if (dead.holdBack?.([target])) return;
    const { group, sequence, count, reason } = dead;
    const message = deadCopy(queues, dead.bytes, dead.at, {
      deadReason: reason,
      deadOrigin: origin.declaration.code,
      deadOriginId: originId(origin),
      deadGroup: group,
      deadSequence: sequence,
      deadCount: count,
    });
    target.publishBuffer.append(message, 0, message.length, 1, 0, {
      needsRoom: named === 0 || target.lengthLimit !== undefined,
      // The attributes may have made the message larger than `maxBytes`.
      ignoresLimits: named === 0 && target.depth + target.publishBuffer.count === 0,
      assigned: () => confirm.assigned?.(),
      stored: (number, stored, copy) => {
        this.refusals.delete(code);
        // Another group would process a repeated publish twice.
        const isSoleCopy = group !== '' && origin.queue.groupSet.hasSoleReader;
        const idOrigin = isSoleCopy ? origin.queue.idOriginOf(sequence) : undefined;
        if (idOrigin !== undefined) target.idOrigins.add(copy, idOrigin);
        confirm.stored(number, stored, copy);
      },
      // A queue also closes when it moves to another node. If it was deleted, the next attempt reports that.
      refused: (_number, _count, refusal) =>
        target.closed ? confirm.refused(0, 1, refusal) : this.refused(code, refusal, confirm),
    });
  }

  private refused(deadLetter: number, refusal: PublishRefusal, confirm: Confirm): void {
    const { code, message } = refusal;
    const { failures, log } = this.queues;
    failures.note('dead_letter', message, deadLetter);
    // Log each kind of failure only once, because the group retries every second.
    if (this.refusals.get(deadLetter) !== code)
      log.error({ deadLetter, code, error: message }, 'failed to move messages to the dead letter queue');
    this.refusals.set(deadLetter, code);
    confirm.refused(0, 1, refusal);
  }
}
