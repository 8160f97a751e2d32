import { readU32, TrunklineError } from '@trunkline/proto/internal';
import { sleep } from '../../core/waiting.js';
import { AMQP_GROUP, type MessageFilter } from '../../options/tables/queues.js';
import { MIB } from '../../options/units.js';
import { State } from '../groups/message-page.js';
import type { Confirm, PublishRefusal } from '../publish/publisher.js';
import type { Queue } from '../queue.js';
import type { Queues } from '../queues.js';
import type { CachedChunk } from '../storage/cached-chunk.js';
import { damageOf } from '../storage/chunk-source.js';
import { isAmqpForm, isForGroup, metaOf } from '../storage/stored-message.js';
import {
  isFromEarlierQueue,
  NOT_DEAD,
  nativeRoute,
  type RedriveDestination,
  type RedriveRoute,
  type RedriveRouter,
  routeTo,
} from './route.js';

/** Limits on the messages that are examined in one event-loop iteration. */
const BATCH_MESSAGES = 512;
const BATCH_BYTES = MIB;
/** Maximum number of destinations, and of reasons for skipping, that a report lists. */
const MAX_LISTED = 100;

export interface RedriveTerms {
  /** The range of sequence numbers to examine. */
  readonly after: number;
  readonly until: number;
  /** Maximum number of messages to move. */
  readonly limit: number;
  readonly filter: MessageFilter | undefined;
  /** If set, selects only the dead letters of the queue with this service code. */
  readonly origin: number | undefined;
  /** If set, selects only the dead letters of this consumer group. */
  readonly group: string | undefined;
  /** If set, receives the messages in place of their original queues. */
  readonly to?: RedriveDestination | undefined;
  /** Whether the operator may move messages to a queue. */
  readonly mayReceive?: (code: number) => boolean;
  readonly dryRun: boolean;
  /** Time after which the redrive stops and reports where to continue, in ms. Undefined for no limit. */
  readonly maxTime: number | undefined;
  /** Routes dead letters in the AMQP format. */
  readonly amqpRoute: RedriveRouter;
}

export interface RedriveReport {
  /** Number of messages moved. In a dry run, the number that would be moved. */
  redriven: number;
  /** Number of selected messages that cannot be moved. */
  skipped: number;
  /** Number of messages read, including those that were not selected. */
  examined: number;
  /** Number of messages up to `until` that have not been examined. */
  remaining: number;
  until: number;
  /** The value of `after` with which to continue, if the time ran out. */
  next?: number;
  destinations: { readonly code: number; readonly group: string; messages: number }[];
  reasons: { readonly reason: string; messages: number }[];
  warnings?: string[];
}

/** The most recently started redrive of each dead letter queue. */
const latest = new WeakMap<Queue, Promise<unknown>>();

/**
 * Moves dead letters back to the consumer groups that failed them. Redrives of one queue run one after another, so that
 * no message is moved twice.
 * @throws TrunklineError if a destination or the store rejects a message. Messages that were not moved stay in place.
 */
export function redrive(queues: Queues, deadLetters: Queue, terms: RedriveTerms): Promise<RedriveReport> {
  const run = new Redrive(queues, deadLetters, terms);
  const report = (latest.get(deadLetters) ?? Promise.resolve()).then(() => run.run());
  latest.set(
    deadLetters,
    report.catch(() => {}),
  );
  return report;
}

class Redrive {
  private readonly report: RedriveReport;
  /** Sequence number of the last message examined. */
  private position: number;
  /** Chunks that were read from the store, newest first. */
  private fetched: CachedChunk[] = [];
  /** Number of messages that their destinations have neither stored nor rejected. */
  private moving = 0;
  private onIdle: () => void = () => {};
  private failure: PublishRefusal | undefined = undefined;
  /** The refusal by a full queue that ended the current batch. */
  private full: PublishRefusal | undefined = undefined;

  constructor(
    private readonly queues: Queues,
    private readonly source: Queue,
    private readonly terms: RedriveTerms,
  ) {
    // Exclude later dead letters, or a message that fails again would be moved forever.
    const until = Math.min(terms.until, source.last);
    this.position = terms.after;
    this.report = { redriven: 0, skipped: 0, examined: 0, remaining: 0, until, destinations: [], reasons: [] };
  }

  async run(): Promise<RedriveReport> {
    const { source, report, terms } = this;
    const deadline = source.clock.now() + (terms.maxTime ?? Number.POSITIVE_INFINITY);
    while (this.hasMore) {
      const before = report.redriven;
      if (await this.load()) this.moveBatch();
      await this.batchEnded();
      if (!terms.dryRun && !source.closed) source.trimRemoved();
      const { full } = this;
      this.full = undefined;
      // After a batch that moved messages, the consumers of a full queue may have made room again.
      if (full !== undefined && report.redriven === before) {
        // A caller that proceeds in steps learns what this step has moved, and gets the error from the next step.
        if (terms.maxTime !== undefined && report.redriven > 0) break;
        this.failure ??= full;
      }
      if (source.clock.now() >= deadline) break;
    }
    if (this.failure !== undefined) {
      const { code, message, retryable } = this.failure;
      const moved = report.redriven === 0 ? '' : ` after ${report.redriven} had been moved`;
      throw new TrunklineError(code, `${message}${moved}; the dead letters that were not moved stay in their queue`, {
        retryable,
      });
    }
    const first = this.nextSequence;
    if (first <= report.until)
      report.remaining = report.until - first + 1 - source.removed.countIn(first, report.until);
    if (source.closed && report.remaining > 0) this.warn(CLOSED);
    return this.hasMore ? { ...report, next: this.position } : report;
  }

  private get nextSequence(): number {
    return this.source.firstFrom(Math.max(this.position, this.source.floor) + 1);
  }

  private get hasMore(): boolean {
    const { report } = this;
    if (this.failure !== undefined || this.source.closed) return false;
    return report.redriven + this.moving < this.terms.limit && this.nextSequence <= report.until;
  }

  private chunkOf(sequence: number): CachedChunk | undefined {
    const { fetched } = this;
    while (fetched.length > 0 && fetched.at(-1)!.last < sequence) fetched.pop();
    const chunk = fetched.at(-1);
    return chunk !== undefined && chunk.first <= sequence ? chunk : this.source.chunks.find(sequence);
  }

  /** Ensures that the next message is in memory. Returns false after skipping unreadable messages instead. */
  private async load(): Promise<boolean> {
    const { source, nextSequence } = this;
    if (this.chunkOf(nextSequence) !== undefined) return true;
    let unreadable: number;
    try {
      this.fetched = (await source.chunks.read(nextSequence)).reverse();
      unreadable = (this.fetched.at(-1)?.first ?? source.last + 1) - 1;
    } catch (error) {
      unreadable = damageOf(error)?.last ?? 0;
      if (unreadable < nextSequence) throw error;
    }
    // The queue may have deleted messages during the read.
    const [first, last] = [this.nextSequence, Math.min(unreadable, this.report.until)];
    if (last < first) return true;
    this.skip('the message cannot be read from the store', last - first + 1 - source.removed.countIn(first, last));
    this.position = last;
    return false;
  }

  private moveBatch(): void {
    let chunk: CachedChunk | undefined;
    for (let count = 0, bytes = 0; count < BATCH_MESSAGES && bytes < BATCH_BYTES && this.hasMore; count++) {
      const sequence = this.nextSequence;
      if (chunk === undefined || chunk.last < sequence) chunk = this.chunkOf(sequence);
      if (chunk === undefined) return;
      const at = chunk.offsetOf(sequence);
      bytes += readU32(chunk.bytes, at);
      this.examine(chunk.bytes, at, sequence);
      if (this.full !== undefined) return;
      this.position = sequence;
      this.report.examined++;
    }
  }

  private examine(bytes: Uint8Array, at: number, sequence: number): void {
    const { filter, dryRun } = this.terms;
    const isConsumed = this.isConsumed(bytes, at, sequence);
    // Without `retain`, a consumed message is stored only because an older message keeps its chunk alive.
    if ((isConsumed && this.source.options.retain === 0) || filter?.matches(bytes, at) === false) return;
    const route = this.select(bytes, at);
    if (route === undefined) return;
    if (typeof route === 'string') {
      this.skip(route, 1);
      return;
    }
    if (this.terms.mayReceive?.(route.code) === false) {
      this.skip(`the role does not have queue ${route.code} in its "adminQueues"`, 1);
      return;
    }
    const obstacle = isConsumed ? CONSUMED : this.isLeaving(sequence) ? LEAVING : route.obstacle?.();
    if (obstacle !== undefined) this.skip(obstacle, 1);
    else if (dryRun) this.count(route);
    else if (this.exceedsMemory(route)) this.fail(route, NO_MEMORY);
    else {
      this.moving++;
      route.send(this.confirmFor(route, sequence));
    }
  }

  /** Returns a message's route or the reason why it has none, or undefined if the terms do not select the message. */
  private select(bytes: Uint8Array, at: number): RedriveRoute | string | undefined {
    const { queues, terms } = this;
    const { origin, group, to } = terms;
    const back = this.routeOf(bytes, at);
    if (typeof back === 'string') {
      if (to === undefined) return back;
      const failedIn = back === NOT_DEAD ? undefined : (metaOf(bytes, at)?.attrs.deadGroup ?? AMQP_GROUP);
      return origin === undefined && (group ?? failedIn) === failedIn ? routeTo(queues, to, bytes, at) : undefined;
    }
    if ((origin ?? back.code) !== back.code || (group ?? back.group) !== back.group) return undefined;
    // The other groups of the original queue have had the message already.
    if (to === undefined || (to.code === back.code && !isFromEarlierQueue(queues, to.code, bytes, at))) return back;
    return routeTo(queues, to, bytes, at);
  }

  private routeOf(bytes: Uint8Array, at: number): RedriveRoute | string {
    const { amqpRoute } = this.terms;
    const route = nativeRoute(this.queues, bytes, at);
    if (route !== NOT_DEAD) return route;
    // Earlier releases converted an AMQP dead letter to the native format when it failed in a configured queue.
    const isAmqp = isAmqpForm(bytes, at) || metaOf(bytes, at)?.attrs['x-death'] !== undefined;
    return isAmqp ? amqpRoute(bytes, at) : route;
  }

  /** Whether the named consumer groups of the dead letter queue have finished with a message. */
  private isConsumed(bytes: Uint8Array, at: number, sequence: number): boolean {
    let isConsumed = false;
    for (const group of this.source.groups.values()) {
      if (!isForGroup(bytes, at, group.name)) continue;
      if (!group.isDone(sequence)) return false;
      isConsumed = true;
    }
    return isConsumed;
  }

  /** Whether a message is on its way to a further dead letter queue. */
  private isLeaving(sequence: number): boolean {
    for (const { states } of this.source.allGroups()) {
      const state = states.stateOf(sequence);
      if (state === State.DEAD || state === State.MOVING) return true;
    }
    return false;
  }

  /** Whether moving the message would load it from disk into an in-memory queue while memory is full. */
  private exceedsMemory({ code }: RedriveRoute): boolean {
    return this.source.durable && this.queues.memory.isFull && this.queues.find(code)?.durable === false;
  }

  /**
   * Whether the destination has failed messages that wait for room in the source, its automatic dead letter queue. If
   * both are full, neither could make room for the other. The move does not change their total size.
   */
  private unblocks({ code }: RedriveRoute): boolean {
    const destination = this.queues.find(code);
    if (destination?.options.full !== 'refuse' || this.queues.automaticOf(code)?.queue !== this.source) return false;
    for (const group of destination.allGroups()) if (group.pendingDeadLetters > 0) return true;
    return false;
  }

  private confirmFor(route: RedriveRoute, sequence: number): Confirm {
    const { source } = this;
    const setMoving = (moving: boolean) => {
      if (!source.durable || source.closed) return;
      source.removed.setMoving(sequence, moving);
      this.queues.committer.includeRecords(source);
    };
    source.removed.redriving ??= new Set();
    const { redriving } = source.removed;
    redriving.add(sequence);
    const end = () => {
      redriving.delete(sequence);
      setMoving(false);
      if (--this.moving === 0) this.onIdle();
    };
    return {
      needsRoom: true,
      ignoresLimits: this.unblocks(route),
      // The commit that stores the copy also removes the dead letter, so after a crash exactly one of them exists.
      assigned: () => setMoving(true),
      stored: (_number, _count, copy) => {
        const idOrigin = source.idOriginOf(sequence);
        if (idOrigin !== undefined) route.queue?.idOrigins.add(copy, idOrigin);
        if (!source.closed) source.remove(sequence, true);
        source.counters.redriven++;
        this.count(route);
        end();
      },
      refused: (_number, _count, refusal) => {
        if (refusal.code === 'MESSAGE_TOO_LARGE') this.skip(`the message is too large for queue ${route.code}`, 1);
        else this.fail(route, refusal);
        end();
      },
    };
  }

  /** Waits for the outcome of the batch, and then lets other work run. */
  private async batchEnded(): Promise<void> {
    if (this.moving > 0) {
      await new Promise<void>((resolve) => {
        this.onIdle = resolve;
      });
    }
    await sleep(this.source.timers, 0);
  }

  private count({ code, group, hadExpired, editsXDeath }: RedriveRoute): void {
    if (hadExpired) this.checkTtl(code, group);
    if (editsXDeath) this.warn(EDITS_X_DEATH);
    const { destinations } = this.report;
    this.report.redriven++;
    const known = destinations.find((each) => each.code === code && each.group === group);
    if (known !== undefined) known.messages++;
    else if (destinations.length < MAX_LISTED) destinations.push({ code, group, messages: 1 });
  }

  /** A message loses its own TTL as a dead letter, so it would never leave a queue that only delays messages. */
  private checkTtl(code: number, group: string): void {
    const entry = this.queues.entry(code);
    if (entry?.queue.options.messageTtl !== 0) return;
    // A connected consumer will take the messages. A consumer without a group is connected, or it would have no route.
    if (group === '' || entry.queue.groups.get(group)?.consumerCount) return;
    this.warn(
      `messages had expired from queue ${code} (${entry.declaration.name}), which has no TTL, so they stay there until they are consumed: that is right for a queue with workers, but they would block a wait queue, so in that case name the work queue with --to or "to"`,
    );
  }

  private warn(text: string): void {
    this.report.warnings ??= [];
    const { warnings } = this.report;
    if (warnings.length < MAX_LISTED && !warnings.includes(text)) warnings.push(text);
  }

  private skip(reason: string, messages: number): void {
    const { reasons } = this.report;
    this.report.skipped += messages;
    const known = reasons.find((each) => each.reason === reason);
    if (known !== undefined) known.messages += messages;
    else if (reasons.length < MAX_LISTED) reasons.push({ reason, messages });
  }

  private fail({ code }: RedriveRoute, refusal: PublishRefusal): void {
    const failure = { ...refusal, message: `queue ${code} rejected a dead letter: ${refusal.message}` };
    // Both are reported before the message is accepted, so the next batch can start with that message.
    if (refusal.code === 'QUEUE_FULL' || refusal === NO_MEMORY) this.full = failure;
    else this.failure ??= failure;
  }
}

const CONSUMED = 'every consumer group of the dead letter queue has finished with the message';
const CLOSED = 'the dead letter queue was deleted or moved to another node before the redrive had finished';
const EDITS_X_DEATH =
  'messages that were dead-lettered by several queues lose the x-death entries of the queue that they return to: if your workers read that header, use --keep-x-death or "keepXDeath"';
const LEAVING = 'the message is being moved to another dead letter queue';

const NO_MEMORY: PublishRefusal = {
  code: 'LIMIT_EXCEEDED',
  message: 'the dispatcher has reached its memory limit',
  retryable: true,
};
