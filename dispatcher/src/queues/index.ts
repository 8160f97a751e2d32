export {
  AMQP_GROUP,
  type GroupStart,
  type MessageFilter,
  type QueueOptions,
  queueDefaults,
  type RetryPolicy,
} from '../options/tables/queues.js';
export { MIB } from '../options/units.js';
export { Declaration, type DeclaredBy, type QueueDeclaration, type QueueName, type QueueState } from './declaration.js';
export { backoffDelay } from './groups/backoff.js';
export { DEAD_LETTER_DEFERRED } from './groups/dead-letterer.js';
export { type Contender, FairShare } from './groups/fair-share.js';
export type { Group } from './groups/group.js';
export type { GroupRules } from './groups/group-rules.js';
export type { DeliveryTerms, Member, MemberPort, MemberTerms } from './groups/member.js';
export { LazySet } from './lazy-collections.js';
export { type Confirm, Publisher, type PublishRefusal, type Run } from './publish/publisher.js';
export { SharedConfirm } from './publish/shared-confirm.js';
export type { Queue } from './queue.js';
export { QueueCounters } from './queue-counters.js';
export type { QueueEntry } from './queue-directory.js';
export type { DeadLetter } from './queue-host.js';
export { Queues, type QueuesListener, type QueuesOptions } from './queues.js';
export { type Range, Ranges } from './ranges.js';
export { NOT_DEAD, type RedriveDestination, type RedriveRoute } from './redrive/route.js';
export type { RecordSet } from './storage/record-set.js';
export { type StoreStatus, storeStates } from './storage/store-health.js';
export {
  AMQP_FORM,
  deliveryCopy,
  isAmqpForm,
  type NativeReader,
  nativeCopy,
  REDRIVEN,
} from './storage/stored-message.js';
