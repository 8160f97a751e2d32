import type { Confirm } from '../publish/publisher.js';
import type { Queues } from '../queues.js';
import { metaOf, redrivenCopy } from '../storage/stored-message.js';

/** The way from a dead letter queue back to the consumer group that failed a message. */
export interface RedriveRoute {
  /** Service code of the original queue. */
  readonly code: number;
  readonly group: string;
  /** Publishes the message to its original queue, where only the consumer group that failed it receives it. */
  send(confirm: Confirm): void;
}

/** Returns the route of the stored dead letter at offset `at`, or the reason why the message has none. */
export type RedriveRouter = (bytes: Uint8Array, at: number) => RedriveRoute | string;

export const NOT_DEAD = 'the message is not a dead letter';

/** Routes a dead letter in the native format by its `deadOrigin` and `deadGroup` attributes. */
export function nativeRoute(queues: Queues, bytes: Uint8Array, at: number): RedriveRoute | string {
  const { deadOrigin: code, deadGroup: group } = metaOf(bytes, at)?.attrs ?? {};
  if (typeof code !== 'number' || typeof group !== 'string') return NOT_DEAD;
  const origin = queues.find(code);
  if (origin === undefined) return `queue ${code} does not exist`;
  // Without its consumer group, nobody would receive the message and the queue would delete it.
  if (group === '' && origin.privateGroups.size === 0) return `queue ${code} has no consumer without a group`;
  if (group !== '' && !origin.groups.has(group))
    return `queue ${code} has no group ${JSON.stringify(group.slice(0, 255))}`;
  const send = (confirm: Confirm) => {
    const message = redrivenCopy(bytes, at, group);
    origin.publishBuffer.append(message, 0, message.length, 1, 0, confirm);
  };
  return { code, group, send };
}
