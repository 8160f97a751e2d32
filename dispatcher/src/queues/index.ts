export {
  AMQP_GROUP,
  type GroupStart,
  type MessageFilter,
  type QueueOptions,
  queueDefaults,
} from '../options/tables/queues.js';
export type { QueueName } from './declaration.js';
export { backoffDelay } from './groups/backoff.js';
export { DEAD_LETTER_DEFERRED } from './groups/dead-letterer.js';
export { type Contender, FairShare } from './groups/fair-share.js';
export type { Group } from './groups/group.js';
export type { GroupRules } from './groups/group-rules.js';
export type { DeliveryTerms, Member, MemberPort, MemberTerms } from './groups/member.js';
export { LazySet } from './lazy-collections.js';
export type { Confirm, OfferedMessages, PublishLimit, PublishRefusal } from './publish/publisher.js';
export { SharedConfirm } from './publish/shared-confirm.js';
export type { Queue } from './queue.js';
export { QueueCounters } from './queue-counters.js';
export type { QueueEntry } from './queue-directory.js';
export type { DeadLetter } from './queue-host.js';
export { Queues } from './queues.js';
export { type Range, Ranges } from './ranges.js';
export { NOT_DEAD, type RedriveDestination, type RedriveRoute } from './redrive/route.js';
export type { RecordSet } from './storage/record-set.js';
export { type StoreStatus, storeStates } from './storage/store-health.js';
export {
  AMQP_FORM,
  deliveryCopy,
  isAmqpForm,
  type NativeReader,
  REDRIVEN,
} from './storage/stored-message.js';
