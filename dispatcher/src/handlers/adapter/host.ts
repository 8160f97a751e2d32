// What the adapter and the dispatcher need from each other beyond the public interface of return handlers.
import type { Timers } from '@trunkline/proto/internal';
import type { MemoryAccount } from '../../memory/accounts.js';
import type { LaneDelivery, LaneMember, LaneView } from '../handlers.js';

export interface HostLane extends LaneView {
  readonly timers: Timers;
  /** The account to which held messages are charged. */
  readonly memory: MemoryAccount;
  /** False when memory is low, and in the last phase of a shutdown. */
  readonly mayHold: boolean;
  has(member: LaneMember): boolean;
  /** Counts and logs a failure of the handler. */
  logFailure(error: unknown): void;
  /** Sends a gap to the subscribers. */
  reportLoss(): void;
  /** Sends a gap to the subscribers for which a replaced response is a lost event. */
  reportReplaced(): void;
}

/** A registered symbol, because a module may import another copy of the package than the dispatcher's. */
export const LIFECYCLE = Symbol.for('trunkline.laneLifecycle');

/** Marks the handlers that `returnHandler` has created. */
export const ADAPTED = Symbol.for('trunkline.adaptedHandler');

export interface HostedDelivery extends LaneDelivery {
  readonly [LIFECYCLE]?: {
    /** Called when the provider's handler starts over. */
    restart(): void;
    close(): void;
  };
}
