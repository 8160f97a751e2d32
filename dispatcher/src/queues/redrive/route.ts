import type { Confirm } from '../publish/publisher.js';
import type { Queue } from '../queue.js';
import type { Queues } from '../queues.js';
import { metaOf } from '../storage/stored-message.js';
import { movedCopy, redrivenCopy } from './dead-letter-attributes.js';
import { isOrigin } from './origin-id.js';

/** The way from a dead letter queue back to the consumer group that failed a message. */
export interface RedriveRoute {
  /** Service code of the original queue. */
  readonly code: number;
  readonly group: string;
  /** The original queue, if the message returns to it directly. */
  readonly queue?: Queue;
  /** Whether the message left that queue because its TTL expired. */
  readonly hadExpired?: boolean;
  /** Whether the message loses that queue's entries in its `x-death` header. */
  readonly editsXDeath?: boolean;
  /** Returns the reason why the consumer group would not receive the message, if there is one. */
  obstacle?(): string | undefined;
  /** Publishes the message to its original queue, where only the consumer group that failed it receives it. */
  send(confirm: Confirm): void;
}

/** Returns the route of the stored dead letter at offset `at`, or the reason why the message has none. */
export type RedriveRouter = (bytes: Uint8Array, at: number) => RedriveRoute | string;

export const NOT_DEAD = 'the message is not a dead letter';

/** Routes a dead letter by its `deadOrigin` and `deadGroup` attributes. */
export function nativeRoute(queues: Queues, bytes: Uint8Array, at: number): RedriveRoute | string {
  const { deadOrigin: code, deadOriginId, deadGroup: group, deadReason } = metaOf(bytes, at)?.attrs ?? {};
  if (typeof code !== 'number' || typeof group !== 'string') return NOT_DEAD;
  const origin = queues.find(code);
  if (origin === undefined) return `queue ${code} does not exist`;
  // The queue deletes a message that its consumer group does not exist for, or does not want.
  const groups = group === '' ? [...origin.privateGroups] : [origin.groups.get(group) ?? []].flat();
  const name = JSON.stringify(group.slice(0, 255));
  let message: Uint8Array | undefined;
  const copy = () => {
    message ??= redrivenCopy(queues, bytes, at, group);
    return message;
  };
  const isSameQueue = isOrigin(queues.entry(code)!, deadOriginId);
  const obstacle = () => {
    if (!isSameQueue) return `the code ${code} now belongs to a different queue`;
    if (groups.length === 0)
      return `queue ${code} has no ${group === '' ? 'consumer without a group' : `group ${name}`}`;
    if (groups.some(({ filter }) => filter?.matches(copy(), 0) !== false)) return undefined;
    const whose = group === '' ? 'each consumer without a group' : `group ${name}`;
    return `the filter of ${whose} in queue ${code} excludes the message`;
  };
  const send = (confirm: Confirm) => origin.publishBuffer.append(copy(), 0, copy().length, 1, 0, confirm);
  return { code, group, queue: origin, hadExpired: deadReason === 'expired', obstacle, send };
}

/** A queue that an operator has named in place of the original queues. */
export interface RedriveDestination {
  readonly code: number;
  readonly vhost: string;
  send(message: Uint8Array, confirm: Confirm): void;
}

/** Routes any message to all consumer groups of a destination, like a publish. */
export function routeTo(queues: Queues, to: RedriveDestination, bytes: Uint8Array, at: number): RedriveRoute {
  const { code } = to;
  const message = movedCopy(queues, bytes, at);
  const obstacle = () => {
    const groups = queues.find(code)?.groups;
    if (groups === undefined) return `queue ${code} does not exist`;
    for (const { filter } of groups.values()) if (filter?.matches(message, 0) !== false) return undefined;
    return groups.size === 0 ? undefined : `the filter of each group in queue ${code} excludes the message`;
  };
  return { code, group: '*', obstacle, send: (confirm) => to.send(message, confirm) };
}

/** Whether a native dead letter comes from an earlier queue with the code of its `deadOrigin`. */
export function isFromEarlierQueue(queues: Queues, code: number, bytes: Uint8Array, at: number): boolean {
  return !isOrigin(queues.entry(code)!, metaOf(bytes, at)?.attrs.deadOriginId);
}
