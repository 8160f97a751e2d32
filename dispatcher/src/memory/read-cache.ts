/** Maximum total size of the cached messages that no consumer has asked for yet, in bytes. */
const MAX_TAIL_BYTES = 64 * 1024 * 1024;
/**
 * @commonLimit Cached answers of all services | {share CACHE_SHARE / 2} of `memory.limit`, at most {bytes} | The
 * largest service loses its oldest answers.
 */
const MAX_ANSWER_BYTES = 1024 * 1024 * 1024;
/** The part of the answers' capacity that evicted answers may use until their readers have finished. */
const EVICTED_SHARE = 1 / 4;
/** Maximum number of concurrent reads from the store. Their results use memory before the cache can count them. */
const MAX_READS = 8;

/** An owner of cached messages, which can be loaded again after eviction. */
export interface CacheHolder {
  /** Drops all cached messages. The cache has already subtracted their size. */
  evict(): void;
}

export interface AnswerHolder extends CacheHolder {
  /** The service that the answer belongs to. */
  readonly owner: object;
}

/** The owners of cached messages and their sizes in bytes, least recently used first. */
class Tier {
  readonly sizes = new Map<CacheHolder, number>();
  bytes = 0;
}

/**
 * The read cache that all queues and services share. The cache has three tiers, which are evicted in this order: the
 * newest messages of each durable queue (`tails`), the answers of services with the option `cache` (`answers`), and the
 * messages that consumer groups are reading (`readers`).
 */
export class ReadCache {
  readonly tails = new Tier();
  /** The answers of each service that has any. */
  private readonly answers = new Map<object, Tier>();
  private answerBytes = 0;
  /** Size of the evicted answers that are still being sent. */
  private evictedBytes = 0;
  readonly readers = new Tier();
  private capacity = Number.POSITIVE_INFINITY;
  private reads = 0;
  private readonly waitingReads = new Set<() => void>();

  constructor(private readonly account: { add(bytes: number): void }) {}

  get bytes(): number {
    return this.tails.bytes + this.answerBytes + this.evictedBytes + this.readers.bytes;
  }

  /** The number of bytes that all cached answers together may use. */
  get answerCapacity(): number {
    return Math.min(MAX_ANSWER_BYTES, this.capacity / 2);
  }

  /** The number of bytes that each consumer group can cache without evicting the messages of other groups. */
  get readerShare(): number {
    return this.capacity / (2 * (this.readers.sizes.size + 1));
  }

  setCapacity(bytes: number): void {
    this.capacity = bytes;
    this.evict(this.bytes - bytes);
  }

  /** Returns true if a read from the store may start. Otherwise `retry` is called when the reader's turn has come. */
  beginRead(retry: () => void): boolean {
    if (this.reads >= MAX_READS) {
      this.waitingReads.add(retry);
      return false;
    }
    this.reads++;
    return true;
  }

  endRead(): void {
    this.reads--;
    for (const retry of this.waitingReads) {
      if (this.reads >= MAX_READS) return;
      this.waitingReads.delete(retry);
      retry();
    }
  }

  /**
   * Records how many bytes an owner has cached. If the size grew, the owner becomes the most recently used, and other
   * owners may be evicted.
   */
  resize(tier: Tier, holder: CacheHolder, bytes: number): void {
    const change = bytes - (tier.sizes.get(holder) ?? 0);
    if (change === 0) return;
    if (change > 0 || bytes === 0) tier.sizes.delete(holder);
    if (bytes > 0) tier.sizes.set(holder, bytes);
    tier.bytes += change;
    if (tier !== this.tails && tier !== this.readers) this.answerBytes += change;
    this.account.add(change);
    if (change < 0) return;
    this.evictFrom(this.tails, this.tails.bytes - Math.min(MAX_TAIL_BYTES, this.capacity / 2), holder);
    this.evictAnswers(this.answerBytes - this.answerCapacity);
    this.evict(this.bytes - this.capacity, holder);
  }

  /** Like `resize`, for an answer. The answer itself may be evicted, if its service uses the most memory. */
  resizeAnswer(answer: AnswerHolder, bytes: number): void {
    const tier = this.answers.get(answer.owner) ?? new Tier();
    this.answers.set(answer.owner, tier);
    this.resize(tier, answer, bytes);
    if (tier.bytes === 0) this.answers.delete(answer.owner);
  }

  /** Counts an evicted answer for as long as it is being sent. Returns false if there is no room for it. */
  holdEvicted(bytes: number): boolean {
    if (this.evictedBytes + bytes > this.answerCapacity * EVICTED_SHARE) return false;
    this.evictedBytes += bytes;
    this.account.add(bytes);
    return true;
  }

  releaseEvicted(bytes: number): void {
    this.evictedBytes -= bytes;
    this.account.add(-bytes);
  }

  /**
   * Evicts the oldest answers of whichever service uses the most memory, so that a busy service cannot displace the
   * answers of the others. Returns the number of bytes that remain to be evicted.
   */
  private evictAnswers(bytes: number): number {
    let left = bytes;
    while (left > 0 && this.answerBytes > 0) {
      let largest: Tier | undefined;
      for (const tier of this.answers.values()) if (tier.bytes > (largest?.bytes ?? 0)) largest = tier;
      const [answer, size] = largest!.sizes.entries().next().value!;
      this.resizeAnswer(answer as AnswerHolder, 0);
      answer.evict();
      left -= size;
    }
    return left;
  }

  /** Evicts at least `bytes`, or everything if the cache is smaller. */
  evict(bytes: number, spared?: CacheHolder): void {
    const left = this.evictAnswers(this.evictFrom(this.tails, bytes, spared));
    this.evictFrom(this.readers, left, spared);
  }

  /** Returns the number of bytes that remain to be evicted. */
  private evictFrom(tier: Tier, bytes: number, spared: CacheHolder | undefined): number {
    let left = bytes;
    if (left <= 0) return 0;
    for (const [holder, size] of tier.sizes) {
      if (holder === spared) continue;
      this.resize(tier, holder, 0);
      holder.evict();
      left -= size;
      if (left <= 0) break;
    }
    return left;
  }
}
