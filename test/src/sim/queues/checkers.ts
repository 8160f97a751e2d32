import type { Dispatcher, Queue } from '@trunkline/dispatcher/internal';
import { bodyStart, Flag, isData, OFFSET, payload, readU32, readU53, Type } from '@trunkline/proto/internal';
import type { QueueMessage } from '@trunkline/subscriber/core';
import { Consumer } from '../../../../dispatcher/dist/protocol/consumer.js';
import { type MessagePage, PAGE_MESSAGES } from '../../../../dispatcher/dist/queues/groups/message-page.js';
import { pageRecord } from '../../../../dispatcher/dist/queues/storage/committer.js';
import { type SimulatedRuntime, Violation } from '../../support/simulated-runtime.js';
import type { WireMessage } from '../checkers/index.js';
import { patch } from '../patch.js';
import { DEAD, GROUPS, type GroupPlan, RING } from './scenario.js';
import type { StoreListener } from './watched-store.js';

/** A published message, identified by the number in its body. */
export interface Published {
  readonly id: number;
  readonly code: number;
  /** Consumer groups that certainly existed before the message was published. */
  readonly groups: readonly GroupPlan[];
  sequence: number | undefined;
}

/** The deliveries of one message to one consumer group. */
interface Seen {
  /** Number of handler calls for the message. */
  begun: number;
  /** Latest delivery count that the current dispatcher process has sent. */
  count: number;
  /** True once a consumer has called `ack`. */
  handled: boolean;
  /** True once `ack` has resolved. */
  acked: boolean;
  /** Name of the process that acknowledged the message. */
  ackedBy?: string;
  ackedDelivery?: number;
  /** True from the time that a consumer hands the message back until its next delivery. */
  isHandedBack?: boolean;
}

/** Time within which a message that all groups have settled is deleted, in ms. */
const DELETED_WITHIN = 1000;

export const nameOf = ({ code, name }: { code: number; name: string }) => `${code}/${name}`;

/** Tracks what publishers and consumers observe, and checks the queue rules of PROTOCOL.md §17. */
export class QueueCheckers implements StoreListener {
  readonly published = new Map<number, Published>();
  /** Consumer groups that have accepted at least one consumer. */
  readonly joined = new Set<GroupPlan>();
  confirmed = 0;
  acked = 0;
  delivered = 0;
  redelivered = 0;
  deadLettered = 0;
  /** Acknowledgement timeout in milliseconds, by queue code. */
  readonly ackTimeouts = new Map<number, number>();
  private readonly places = new Map<string, number>();
  private readonly seen = new Map<string, Map<number, Seen>>();
  /** Sequence number in the dead letter queue, keyed by the message's source queue, group and sequence number. */
  private readonly deadLetters = new Map<string, number>();
  /** Send time of each message in flight, per consumer, as observed on the wire. */
  private readonly inFlight = new WeakMap<Consumer, Map<number, number>>();
  /**
   * Messages settled in the current dispatcher step. The dispatcher sends its output only at the end of a step, so
   * their deliveries can appear later.
   */
  private readonly settledNow = new Set<string>();
  private readonly stored = new Map<string, number>();
  private readonly positions = new Map<string, number>();
  private readonly pages = new Map<string, MessagePage>();
  /**
   * Last written contents of each page record. `touched` holds the pages whose messages were delivered or settled
   * since.
   */
  private readonly written = new Map<string, string>();
  private readonly touched = new Set<string>();
  /**
   * Number of lost consumer sessions per group, counted separately on each side because either side can notice first.
   * Each lost session may add one delivery that no handler saw.
   */
  private readonly lost = { consumer: new Map<string, number>(), dispatcher: new Map<string, number>() };

  /** For each queue, a stored message that all groups have settled, and the time at which that was first seen. */
  private readonly unneeded = new WeakMap<Queue, { sequence: number; since: number }>();

  constructor(private readonly world: SimulatedRuntime) {}

  private check(holds: boolean, checker: string, what: () => string): void {
    if (!holds) this.world.fail(new Violation(checker, '§17', what()));
  }

  /** Resets the state that does not survive a dispatcher restart, including the memory queue. */
  dispatcherStarted(): void {
    this.seen.delete(`${RING}/red`);
    for (const seen of this.seen.values()) for (const each of seen.values()) each.count = 0;
    this.positions.clear();
    this.written.clear();
  }

  /** Records that a consumer of a group lost its session or crashed. */
  consumerLost(plan: GroupPlan): void {
    this.countLost('consumer', nameOf(plan));
  }

  /** Patches the dispatcher to count the consumers that it loses. Returns a function that removes the patch. */
  watch(): () => void {
    return patch(Consumer, 'leave', ({ code, member }, original, args) => {
      if (args[0] === true) this.countLost('dispatcher', nameOf({ code, name: member.group.name }));
      return original(...args);
    });
  }

  private countLost(end: 'consumer' | 'dispatcher', group: string): void {
    this.lost[end].set(group, (this.lost[end].get(group) ?? 0) + 1);
  }

  publish(id: number, code: number): Published {
    const groups = [...this.joined].filter((group) => group.code === code && group.matches(id));
    const published = { id, code, groups, sequence: undefined };
    this.published.set(id, published);
    return published;
  }

  confirm(published: Published, sequence: number): void {
    this.confirmed++;
    published.sequence = sequence;
    this.checkSequence(published.code, published.id, sequence);
  }

  /** Checks that messages and sequence numbers map one to one, in both confirmations and deliveries. */
  private checkSequence(code: number, id: number, sequence: number): void {
    // The memory queue restarts its numbering with each process, and a message can be dead-lettered by several groups.
    if (code === RING || code === DEAD) return;
    for (const [key, value] of [
      [`${code} id ${id}`, sequence],
      [`${code} sequence ${sequence}`, id],
    ] as const) {
      const known = this.places.get(key);
      this.places.set(key, value);
      this.check(known === undefined || known === value, 'stored once', () => `${key}: ${known} and ${value}`);
    }
  }

  sent({ type, line, batch, at }: WireMessage, dispatcher: Dispatcher | undefined): void {
    if (!isData(type) && type !== Type.RECALL) return;
    const consumer = dispatcher?.core.lines.get(line);
    if (!(consumer instanceof Consumer)) return;
    if (type === Type.RECALL) {
      this.recalled(consumer, batch, at);
      return;
    }
    const sequence = readU53(batch, at + OFFSET.sequence);
    const count = readU32(batch, at + OFFSET.generation);
    const redelivered = (batch[at + OFFSET.flags]! & Flag.REDELIVERED) !== 0;
    const group = `${consumer.code}/${consumer.member.group.name}`;
    this.delivered++;
    if (redelivered) this.redelivered++;
    const known = this.seenOf(group).get(sequence);
    this.check(!known?.acked, 'acks', () => `${group}: ${sequence} was acknowledged and is delivered again`);
    const before = Math.max(known?.count ?? 0, this.storedCount(consumer, sequence) + 1);
    this.check(count >= before, 'counts', () => `${group}: ${sequence} ${before} and then ${count}`);
    // The flag is required even after a restart, because a consumer may have received the message.
    const again = count > 1 || (known !== undefined && (known.isHandedBack !== true || known.begun > 0));
    this.check(
      redelivered || !again,
      'marks',
      () => `${group}: ${sequence} (delivery ${count}) is redelivered without the redelivered flag`,
    );
    if (known === undefined) this.seenOf(group).set(sequence, { begun: 0, count, handled: false, acked: false });
    else Object.assign(known, { count, isHandedBack: false });
    this.touch(consumer, sequence);
    this.deliveredTo(consumer, sequence);
  }

  /** Marks the page of a message as changed, which allows its record to be written again. */
  private touch({ member }: Consumer, sequence: number): void {
    const { queue, name } = member.group;
    this.touched.add(pageRecord(queue.id, name, Math.floor(sequence / PAGE_MESSAGES)));
  }

  pageWritten(key: string, bytes: Uint8Array | null): void {
    const hex = bytes === null ? '' : Buffer.from(bytes).toString('hex');
    const changed = this.written.get(key) !== hex || this.touched.delete(key);
    this.written.set(key, hex);
    this.check(changed, 'commit size', () => `${key} was rewritten without a change`);
  }

  commitFailed(): void {
    this.written.clear();
  }

  private recalled(consumer: Consumer, batch: Uint8Array, at: number): void {
    const { ranges } = payload.recall.decode(batch.subarray(bodyStart(batch, at), at + readU32(batch, at)));
    const inFlight = this.inFlightTo(consumer);
    for (let index = 0; index < ranges.length; index += 2) {
      for (let sequence = ranges[index]!; sequence <= ranges[index + 1]!; sequence++) inFlight.delete(sequence);
    }
  }

  /** Returns the stored number of failed delivery attempts of a message. */
  private storedCount({ member }: Consumer, sequence: number): number {
    const { queue, name } = member.group;
    const page = this.pages.get(pageRecord(queue.id, name, Math.floor(sequence / PAGE_MESSAGES)));
    return page?.countOf(sequence % PAGE_MESSAGES) ?? 0;
  }

  pageStored(key: string, page: MessagePage | undefined): void {
    if (page === undefined) this.pages.delete(key);
    else this.pages.set(key, page);
  }

  private seenOf(group: string): Map<number, Seen> {
    let seen = this.seen.get(group);
    if (seen === undefined) {
      seen = new Map();
      this.seen.set(group, seen);
    }
    return seen;
  }

  private deliveredTo(consumer: Consumer, sequence: number): void {
    const inFlight = this.inFlightTo(consumer);
    if (!this.settledNow.has(`${consumer.line} ${sequence}`)) inFlight.set(sequence, this.world.now);
    const { window } = consumer.member;
    this.check(inFlight.size <= window, 'window', () => `${inFlight.size} messages in flight, the window is ${window}`);
  }

  /** The messages in flight to a consumer, without those that have timed out. */
  private inFlightTo(consumer: Consumer): Map<number, number> {
    let inFlight = this.inFlight.get(consumer);
    if (inFlight === undefined) {
      inFlight = new Map();
      this.inFlight.set(consumer, inFlight);
    }
    // Queue time has a resolution of whole milliseconds.
    const since = this.world.now - this.ackTimeouts.get(consumer.code)! + 1;
    for (const [sequence, at] of inFlight) if (at <= since) inFlight.delete(sequence);
    return inFlight;
  }

  /** Called for each message just before the dispatcher receives it. */
  received({ type, line, batch, at }: WireMessage, dispatcher: Dispatcher | undefined): void {
    if (type !== Type.ACK && type !== Type.NACK && type !== Type.EXTEND) return;
    const consumer = dispatcher?.core.lines.get(line);
    if (!(consumer instanceof Consumer)) return;
    const { ranges, handBack, late } = payload.settle.decode(
      batch.subarray(bodyStart(batch, at), at + readU32(batch, at)),
    );
    const inFlight = this.inFlightTo(consumer);
    for (let index = 0; index < ranges.length; index += 2) {
      for (let sequence = ranges[index]!; sequence <= ranges[index + 1]!; sequence++) {
        this.touch(consumer, sequence);
        const seen = handBack && this.seenOf(`${consumer.code}/${consumer.member.group.name}`).get(sequence);
        if (seen) seen.isHandedBack = true;
        // A late acknowledgement leaves a newer delivery in flight.
        if (late) continue;
        if (type !== Type.EXTEND) {
          inFlight.delete(sequence);
          this.settledNow.add(`${line} ${sequence}`);
        } else if (inFlight.has(sequence)) inFlight.set(sequence, this.world.now);
      }
    }
  }

  got(
    who: string,
    plan: GroupPlan,
    message: Pick<QueueMessage, 'sequence' | 'deliveries' | 'attrs'> & { id: number },
  ): void {
    const { sequence, deliveries, id, attrs } = message;
    this.check(plan.matches(id), 'filter', () => `${nameOf(plan)} got ${id}`);
    this.checkSequence(plan.code, id, sequence);
    const seen = this.seenOf(nameOf(plan)).get(sequence);
    if (seen !== undefined) seen.begun++;
    // Only the acknowledging consumer is checked, because a delivery to another consumer may still be in flight. A
    // duplicated batch repeats the same delivery, which is also allowed.
    const settled = seen?.ackedBy === who && deliveries !== seen.ackedDelivery;
    this.check(!settled, 'settled', () => `${nameOf(plan)}: ${who} gets ${sequence} again after its ack`);
    if (plan.code === DEAD) this.deadLetter(sequence, attrs);
  }

  private deadLetter(sequence: number, attrs: Readonly<Record<string, unknown>>): void {
    const origin = `${attrs.deadOrigin}/${attrs.deadGroup} ${attrs.deadSequence}`;
    const known = this.deadLetters.get(origin);
    if (known === undefined) this.deadLettered++;
    this.deadLetters.set(origin, sequence);
    const two = () => `the dead letter ${origin} is stored as both ${known} and ${sequence}`;
    this.check(known === undefined || known === sequence, 'dead-lettered once', two);
    const group = `${attrs.deadOrigin}/${attrs.deadGroup}`;
    const begun = this.seenOf(group).get(Number(attrs.deadSequence))?.begun ?? 0;
    const most = begun + Math.max(this.lost.consumer.get(group) ?? 0, this.lost.dispatcher.get(group) ?? 0);
    const unseen = () => `${origin} counts ${attrs.deadCount} deliveries, but handlers saw ${begun}`;
    this.check(Number(attrs.deadCount) <= most, 'unseen', unseen);
  }

  handled(plan: GroupPlan, sequence: number): void {
    const seen = this.seenOf(nameOf(plan)).get(sequence);
    if (seen !== undefined) seen.handled = true;
  }

  ackStored(who: string, plan: GroupPlan, { sequence, deliveries }: QueueMessage): void {
    const seen = this.seenOf(nameOf(plan)).get(sequence);
    this.acked++;
    // Skip the memory queue, which reuses sequence numbers after a restart.
    if (plan.code !== RING && seen !== undefined) {
      Object.assign(seen, { acked: true, ackedBy: who, ackedDelivery: deliveries });
    }
  }

  positionStored(key: string, position: number | undefined, opening: boolean): void {
    const before = this.stored.get(key) ?? 0;
    this.check(position !== undefined, 'positions', () => `${key} was deleted`);
    const now = position ?? 0;
    this.check(now >= before, 'positions', () => `${key}: ${before} was stored, ${opening ? 'opened' : 'then'} ${now}`);
    this.stored.set(key, Math.max(before, now));
  }

  dispatcherStep({ queues }: Dispatcher): void {
    this.settledNow.clear();
    for (const { queue } of queues.all()) {
      for (const group of queue.groups.values()) {
        const key = `${queue.id}/${group.name}`;
        const before = this.positions.get(key) ?? 0;
        const { position, next } = group;
        this.check(position >= before, 'positions', () => `${key}: ${before} and then ${position}`);
        this.check(
          position < next,
          'positions',
          () => `${key}: position ${position} is not before the read cursor ${next}`,
        );
        this.positions.set(key, position);
      }
      const { floor, last, assigned } = queue;
      this.check(floor <= last && last <= assigned, 'positions', () => `${queue.id}: ${floor} ${last} ${assigned}`);
      this.checkSpace(queue);
    }
  }

  /** Checks that no message stays after all groups have settled it, whatever lies before it. */
  private checkSpace(queue: Queue): void {
    const groups = [...queue.allGroups()];
    const isUnneeded = (sequence: number) =>
      sequence > queue.floor && !queue.removed.has(sequence) && groups.every((group) => group.isDone(sequence));
    const { now } = this.world;
    const known = this.unneeded.get(queue);
    if (known !== undefined && isUnneeded(known.sequence)) {
      this.check(
        now - known.since < DELETED_WITHIN,
        'space',
        () => `${queue.id}: ${known.sequence} is settled but still stored`,
      );
      return;
    }
    this.unneeded.delete(queue);
    if (queue.groups.size === 0) return;
    for (let sequence = Math.min(...groups.map(({ next }) => next)) - 1; sequence > queue.floor; sequence--) {
      if (!isUnneeded(sequence)) continue;
      this.unneeded.set(queue, { sequence, since: now });
      return;
    }
  }

  /**
   * Checks that every confirmed message was processed or dead-lettered by each group that existed when it was
   * published.
   */
  drained(): void {
    for (const { id, code, sequence, groups } of this.published.values()) {
      if (sequence === undefined || code === RING) continue;
      for (const group of groups) {
        const name = nameOf(group);
        const seen = this.seenOf(name).get(sequence);
        const deadLettered = this.deadLetters.has(`${name} ${sequence}`);
        const what = () => `${name}: ${id}, stored as ${sequence}, was ${seen === undefined ? 'never sent' : 'sent'}`;
        this.check(seen?.handled === true || deadLettered, 'never lost', () => `${what()} and was never processed`);
      }
    }
  }
}

export { GROUPS };
