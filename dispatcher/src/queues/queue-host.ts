import type { Clock, Log, Timers } from '@trunkline/proto';
import type { Group } from './groups/group.js';
import type { MessageFilter } from './options.js';
import type { Confirm, Publisher, PublishRefusal } from './publish/publisher.js';
import type { Queue } from './queue.js';
import type { Store } from './storage/store.js';
import type { NativeReader } from './storage/stored-message.js';

/** What a queue needs from its surroundings. */
export interface QueueHost {
  readonly clock: Clock;
  readonly timers: Timers;
  readonly log: Log;
  readonly store: Store | undefined;
  readonly readNative: NativeReader | undefined;
  /** Milliseconds since 1970. They never go back, even if the system's clock is set back. */
  time(): number;
  /** Why the store takes no messages at the moment; undefined if it does. */
  refusal(): PublishRefusal | undefined;
  /** Includes the queue in the next commit. If it is not `urgent`, it may wait for a commit that takes place anyway. */
  queueChanged(queue: Queue, urgent: boolean): void;
  groupChanged(group: Group, urgent: boolean): void;
  publisherChanged(queue: Queue, publisher: Publisher): void;
  publisherForgotten(queue: Queue, publisher: Publisher): void;
  /** Publishes a message into the dead letter queue that the queue's options name. */
  deadLetter(queue: Queue, message: DeadLetter, confirm: Confirm): void;
  /** @throws TrunklineError FILTER_INVALID */
  compile(filter: string): MessageFilter;
}

/**
 * A message that a group could not get done with.
 * @internal
 */
export interface DeadLetter {
  /** The message begins at `at` of these bytes. */
  readonly bytes: Uint8Array;
  readonly at: number;
  readonly group: string;
  readonly sequence: number;
  /** How often it was delivered. */
  readonly count: number;
  readonly reason: string;
}
