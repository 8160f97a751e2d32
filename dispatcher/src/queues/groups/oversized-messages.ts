import { readU32 } from '@trunkline/proto/internal';
import type { Group } from './group.js';
import type { Member } from './member.js';
import type { ReadyRun } from './message-states.js';

/** Delay before retrying a message that is too large for every available consumer, in ms. */
const TOO_LARGE_RETRY = 1000;
/** A message that is too large for every consumer of the group is dead-lettered after this time, in ms. */
const TOO_LARGE_LIMIT = 60_000;

/** Handles the messages that exceed the maximum message size of some of a group's consumers. */
export class OversizedMessages {
  /** Time since which the next message has exceeded the size limit of every consumer in the group, or undefined. */
  since: number | undefined = undefined;

  constructor(private readonly group: Group) {}

  /** Returns a consumer that can take the message now. Without one, the message is delayed so that later ones are not blocked. */
  findTaker(bytes: Uint8Array, at: number, { first, count, fresh }: ReadyRun): Member | undefined {
    const { group } = this;
    const length = readU32(bytes, at);
    const allowed = group.members.filter((member) => member.selects(bytes, at));
    if (allowed.length === 0) {
      group.states.leaveReady(first, fresh);
      return undefined;
    }
    const takers = allowed.filter(({ port }) => port.maxMessage >= length);
    const taker = takers.find(({ room }) => room > 0);
    if (takers.length > 0) this.since = undefined;
    if (taker !== undefined) return taker;
    const now = group.queue.time();
    if (takers.length === 0 && this.since === undefined) {
      this.since = now;
      const fields = { group: group.name, sequence: first, bytes: length };
      group.queue.log.warn(
        { failure: 'delivery', ...fields },
        'a message exceeds the maximum message size of every consumer in the group',
      );
    }
    const waited = now - (this.since ?? now);
    // If there is no dead letter queue, keep retrying the oversized message. Dead-lettering would drop a message that
    // no consumer has seen.
    if (waited < TOO_LARGE_LIMIT || !group.queue.hasDeadLetters) {
      group.delay(first, now + TOO_LARGE_RETRY, fresh);
    } else group.deadLetterer.add(first, count, 'too large for every consumer', false);
    return undefined;
  }
}
