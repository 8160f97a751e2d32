/** Maximum number of messages per turn while other consumers are waiting. */
const MAX_TURN = 64;
/** Maximum number of messages per turn for the only waiting consumer. */
const MAX_SOLE_TURN = 65_536;

/** A consumer that competes for shared capacity. */
export interface Contender {
  /**
   * The queue or consumer group that the consumer reads. Consumers of the same queue share one turn, and the queue's
   * load balancing chooses among them.
   */
  readonly source: object;
  /** Tries to deliver messages to the consumer. */
  wake(): void;
}

/**
 * Round-robin scheduler for consumers that share one limit, such as a channel's prefetch count, a socket or a session's
 * credit. Freed capacity goes first to the waiting consumer that was served least recently.
 */
export class FairShare<T extends Contender> {
  private readonly waiting = new Set<T>();
  /**
   * When each consumer last received a message, as a turn number. Consumers are sorted by this number, so a consumer
   * that could not use its turn keeps its place.
   */
  private readonly lastTurns = new WeakMap<T, number>();
  private turns = 0;
  private current: T | undefined = undefined;
  /** Number of messages left in the current turn. */
  private allowance = 0;

  /** @param capacity Returns the number of messages that the shared limit allows now. */
  constructor(private readonly capacity: (consumer: T) => number) {}

  /** Returns the number of messages that the consumer may take now. If that is 0, `resume` wakes the consumer later. */
  roomFor(consumer: T): number {
    const { current } = this;
    let room = this.capacity(consumer);
    if (current !== undefined) room = current.source === consumer.source ? Math.min(room, this.allowance) : 0;
    if (room > 0) return room;
    this.waiting.add(consumer);
    return 0;
  }

  /** Records a delivery to one of the consumers. */
  delivered(count: number): void {
    this.allowance -= count;
  }

  remove(consumer: T): void {
    this.waiting.delete(consumer);
  }

  /** Divides the free capacity among the waiting consumers. Must be called whenever the capacity rises from 0. */
  resume(): void {
    if (this.current !== undefined) return;
    try {
      while (this.waiting.size > 0 && this.serveRound());
    } finally {
      this.current = undefined;
    }
  }

  /** Gives each waiting consumer one turn. Returns false if the capacity ran out. */
  private serveRound(): boolean {
    const { waiting, lastTurns } = this;
    const round = [...waiting].sort((one, other) => (lastTurns.get(one) ?? 0) - (lastTurns.get(other) ?? 0));
    let left = round.length;
    for (const consumer of round) {
      const capacity = this.capacity(consumer);
      if (capacity <= 0) return false;
      const allowance = Math.min(round.length === 1 ? MAX_SOLE_TURN : MAX_TURN, Math.ceil(capacity / left--));
      waiting.delete(consumer);
      this.current = consumer;
      this.allowance = allowance;
      consumer.wake();
      if (this.allowance < allowance) lastTurns.set(consumer, ++this.turns);
    }
    return true;
  }
}
