/**
 * Delivery options of a consumer group. These options are not stored, so the code that uses the group must set them
 * after each restart.
 */
export interface GroupRules {
  /**
   * How messages are distributed. `share` sends batches to the consumer with the fewest unacknowledged messages.
   * `turns` sends single messages round-robin to the highest-priority consumers that have capacity.
   */
  readonly deal: 'share' | 'turns';
  /**
   * Whether a timer expires the message at the head of the queue. If false, a message's TTL is checked only on
   * delivery. If true, the shortest TTL, 1 ms, stands for AMQP's TTL of 0: the message expires unless a consumer takes
   * it on arrival.
   */
  readonly expireHead: boolean;
  /** Maximum number of ready messages, or 0 for no limit. Above the limit, the oldest messages are dead-lettered. */
  readonly maxReady: number;
  /** Maximum total size of ready messages in bytes, or 0 for no limit. Uses `sizeOf`, or else the stored size. */
  readonly maxReadyBytes: number;
  sizeOf?(bytes: Uint8Array, at: number): number;
  /** Whether the length limits are suspended, for example while further messages are about to be requeued. */
  defersLimits?(): boolean;
  /** Number of deliveries from other queues that have precedence over this group, such as higher AMQP priorities. */
  deliveredAhead?(): number;
  /** Called when the group's backlog of ready messages becomes empty. */
  drained?(): void;
  /** Called after each delivery round. Used to enforce limits that span several queues. */
  checked?(): void;
  /** Called when an operator has paused or resumed the group. */
  pauseChanged?(paused: boolean): void;
}

export const groupDefaults: GroupRules = Object.freeze({
  deal: 'share',
  expireHead: false,
  maxReady: 0,
  maxReadyBytes: 0,
});
