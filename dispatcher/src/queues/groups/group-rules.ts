/**
 * In what a group differs from others. Rules are not stored: who wants others than these sets them again after each start.
 * @internal
 */
export interface GroupRules {
  /**
   * `share`: the consumer with the fewest messages in flight gets the next ones, many at once. `turns`: one message each, in
   * turn, among those with the highest priority that have room.
   */
  readonly deal: 'share' | 'turns';
  /** The first message that waits expires by itself. Otherwise that is seen when a consumer has room for it. */
  readonly expireHead: boolean;
  /** So many messages may wait for a consumer. Beyond it the oldest become dead letters; 0: no bound. */
  readonly maxReady: number;
  /** The same for their bytes, as `sizeOf` counts them: without it, with everything that is stored of a message. */
  readonly maxReadyBytes: number;
  sizeOf?(bytes: Uint8Array, at: number): number;
  /** Called when messages have waited, and none does any more. */
  drained?(): void;
  /** Called whenever members have got what they take: for bounds that span several queues. */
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
