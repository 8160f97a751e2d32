import { encodeMeta, type Log, readU32 } from '@trunkline/proto/internal';
import {
  type Confirm,
  type DeadLetter,
  isAmqpForm,
  type PublishRefusal,
  SharedConfirm,
} from '../../../queues/index.js';
import { encodeHeader } from '../../codec/content.js';
import { EMPTY_TABLE, type FieldTable, type FieldValue, textOf } from '../../codec/table.js';
import { decodeText, encodeText, MAX_SHORT } from '../../codec/text.js';
import { readProperties } from '../format/native-form.js';
import { StoredMessages } from '../format/stored-content.js';
import { encodeNames, encodeStored } from '../format/stored-form.js';
import { hiddenKeys, hiddenMeta, keysIn } from '../publish/carbon-copies.js';
import { shareMessages } from '../publish/publish-scheduler.js';
import type { Exchange } from '../routing/exchange.js';
import type { VirtualHost } from '../virtual-host.js';
import type { AmqpQueue } from './amqp-queue.js';
import { AtLeastOnce } from './at-least-once.js';

const DEATHS = 'x-death';

const NO_EXCHANGE = 'the dead letter exchange does not exist';
const NO_ROUTE = 'the dead letter exchange routes them to no queue';
const CYCLE = 'dead-lettering them would form a cycle';

interface Death {
  readonly reason: string;
  readonly queue: string;
  /** Time of dead-lettering, in seconds since the Unix epoch. */
  readonly time: number;
  readonly exchange: string;
  readonly routingKeys: readonly string[];
  readonly expiration: string | undefined;
}

const text = (value: string): FieldValue => ({ type: 'S', value });

/** Republishes dead-lettered messages to the dead letter exchange of their queue. */
export class DeadLetters {
  private readonly retained = new WeakMap<AmqpQueue, AtLeastOnce>();

  constructor(
    /** Returns the time in milliseconds since the Unix epoch. */
    private readonly date: () => number,
    private readonly log: Log,
  ) {}

  /**
   * Dead-letters a message. `confirm` is called when all destination queues have stored the message, or immediately if
   * there are none. With the `at-least-once` strategy, a message without a destination is deferred instead.
   */
  send(queue: AmqpQueue, letter: DeadLetter, confirm: Confirm): void {
    const { bytes, at } = letter;
    const { host, name, args } = queue;
    const exchange = host.exchanges.get(args.deadLetterExchange ?? '');
    const content = new StoredMessages().begin(bytes, at, at + readU32(bytes, at));
    content.next();
    const properties = readProperties(content);
    const { headers = EMPTY_TABLE, expiration } = properties;
    const reason = reasonOf(letter, args.deliveryLimit);
    const copies = keysIn(headers, 'CC');
    const death = {
      reason,
      queue: name,
      time: Math.floor(this.date() / 1000),
      exchange: content.exchange,
      routingKeys: [content.routingKey, ...copies],
      expiration,
    };
    const dead = new Map(withDeath(headers, death));
    const { deadLetterRoutingKey } = args;
    const hidden = deadLetterRoutingKey === undefined && isAmqpForm(bytes, at) ? hiddenKeys(bytes, at) : [];
    const keys = deadLetterRoutingKey === undefined ? [...death.routingKeys, ...hidden] : [deadLetterRoutingKey];
    if (deadLetterRoutingKey !== undefined) dead.delete('CC');
    const found = exchange === undefined ? [] : host.router.findAll(exchange, keys, dead).queues;
    const wanted = found.filter((target) => reason === 'rejected' || !this.isCycle(target, dead));
    if (wanted.length === 0 && !args.deadLettersAtLeastOnce) {
      host.context.queues.failures.note('dead_letter', 'no queue accepts it, so it was dropped', queue.levels[0]?.code);
      queue.noteDeleted(1, exchange === undefined ? NO_EXCHANGE : found.length === 0 ? NO_ROUTE : CYCLE);
      confirm.assigned?.();
      confirm.stored(0, 1, 0);
      return;
    }
    if (letter.holdBack?.(wanted)) return;
    const body = content.bytes.subarray(content.bodyStart, content.bodyEnd);
    // Remove the expiration, or the message would also expire in the destination queue.
    const header = encodeHeader({ ...properties, headers: dead, expiration: undefined }, body.length);
    // `x-dead-letter-routing-key` is a long string, so it can exceed the size of a delivery's routing key.
    const names = encodeNames(exchange?.name ?? '', decodeText(encodeText(keys[0]!).subarray(0, MAX_SHORT)));
    const buffer = encodeStored({ meta: encodeMeta(hiddenMeta(hidden)), names, header, body });
    const messages = { buffer, start: 0, end: buffer.length, count: 1, number: 0, priority: properties.priority ?? 0 };
    const published =
      wanted.length <= 1 ? messages : shareMessages(messages, host.context.queues.memory, wanted.length);
    if (args.deadLettersAtLeastOnce) {
      const retained = this.retained.get(queue) ?? new AtLeastOnce(queue, this.log);
      this.retained.set(queue, retained);
      retained.send(letter.sequence, wanted, (target, result) => target.publish(published, result), confirm);
      return;
    }
    const shared = wanted.length === 1 ? confirm : new SharedConfirm(wanted.length, 0, 1, confirm);
    for (const target of wanted) target.publish(published, new DeadLetterConfirm(shared, queue, target));
  }

  /**
   * Whether dead-lettering would loop forever. That is the case if the message has been in the target queue before and
   * no consumer has rejected it since.
   */
  private isCycle({ name }: AmqpQueue, headers: FieldTable): boolean {
    const deaths = headers.get(DEATHS);
    if (deaths?.type !== 'A') return false;
    for (const death of deaths.value) {
      if (death.type !== 'F' || death.value.get('reason')?.value === 'rejected') return false;
      if (textOf(death.value.get('queue')) === name) return true;
    }
    return false;
  }
}

/** Returns RabbitMQ's name for the reason. The queue engine reports the last failure of a message that is over its limit. */
function reasonOf({ reason, count }: DeadLetter, deliveryLimit: number): string {
  const isOverLimit = count > deliveryLimit && !['rejected', 'expired', 'maxlen'].includes(reason);
  return isOverLimit || reason === 'delivered too often' ? 'delivery_limit' : reason;
}

/**
 * Confirms a dead-lettered message even if the destination queue rejects it, so that a full destination cannot stall
 * the source queue. A failure is reported only if the store itself fails.
 */
class DeadLetterConfirm implements Confirm {
  constructor(
    private readonly confirm: Confirm,
    private readonly origin: AmqpQueue,
    private readonly target: AmqpQueue,
  ) {}

  assigned(): void {
    this.confirm.assigned?.();
  }

  stored(number: number, count: number, sequence: number): void {
    this.confirm.stored(number, count, sequence);
  }

  refused(number: number, count: number, reason: PublishRefusal): void {
    if (reason.code === 'STORE_FULL' || reason.code === 'STORE_FAILED') {
      this.confirm.refused(number, count, reason);
      return;
    }
    if (reason.code !== 'QUEUE_FULL' || !this.target.deadLettersOverflow)
      this.origin.noteDeleted(count, `a dead letter queue refused them with ${reason.code}`);
    this.confirm.assigned?.();
    this.confirm.stored(number, count, 0);
  }
}

/**
 * Returns the queues in which dead letters stay. Applications also use dead-lettering to delay and retry messages, so a
 * destination that has had a consumer, or has a dead letter exchange of its own, is not included.
 */
export function parkingQueues(host: VirtualHost): AmqpQueue[] {
  return [...deadLetterDestinations(host, host.queues.values())].filter(
    ({ levels, args }) => !levels.some(({ hadConsumer }) => hadConsumer) && args.deadLetterExchange === undefined,
  );
}

/** Returns the queues that may receive the dead letters of the given queues. */
export function deadLetterDestinations(host: VirtualHost, origins: Iterable<AmqpQueue>): Set<AmqpQueue> {
  const destinations = new Set<AmqpQueue>();
  /** Exchanges that receive dead letters with their original routing keys, which may match any binding. */
  const unkeyed = new Set<Exchange>();
  for (const { args } of origins) {
    const exchange = args.deadLetterExchange === undefined ? undefined : host.exchanges.get(args.deadLetterExchange);
    if (exchange === undefined) continue;
    if (args.deadLetterRoutingKey === undefined) unkeyed.add(exchange);
    else for (const queue of host.router.find(exchange, args.deadLetterRoutingKey).queues) destinations.add(queue);
  }
  for (const exchange of unkeyed) {
    for (const { destination } of exchange.outgoingBindings()) {
      if (destination.kind === 'exchange') unkeyed.add(destination);
      else destinations.add(destination as AmqpQueue);
    }
  }
  return destinations;
}

/** Returns a queue and all queues to which `reject-publish-dlx` may pass on the messages that are published to it. */
export function overflowQueues(start: AmqpQueue): AmqpQueue[] {
  const { exchanges } = start.host;
  const reached = new Set<AmqpQueue | Exchange | undefined>([start]);
  const queues: AmqpQueue[] = [];
  for (const each of reached) {
    if (each?.kind === 'exchange') {
      for (const { destination } of each.outgoingBindings()) reached.add(destination as AmqpQueue | Exchange);
      if (each.alternate !== undefined) reached.add(exchanges.get(each.alternate));
    } else if (each !== undefined) {
      queues.push(each);
      const { overflow, deadLetterExchange, deadLetterRoutingKey } = each.args;
      const exchange = overflow === 'reject-publish-dlx' ? exchanges.get(deadLetterExchange!) : undefined;
      if (exchange === undefined) continue;
      if (deadLetterRoutingKey === undefined || exchange.type === 'headers') reached.add(exchange);
      else for (const queue of start.host.router.find(exchange, deadLetterRoutingKey).queues) reached.add(queue);
    }
  }
  return queues;
}

/** Records a dead-lettering event in the `x-death` header, which has one entry per queue and reason, newest first. */
export function withDeath(headers: FieldTable, death: Death): FieldTable {
  const known = headers.get(DEATHS);
  const result = new Map(headers);
  if (known === undefined) {
    result.set('x-first-death-reason', text(death.reason));
    result.set('x-first-death-queue', text(death.queue));
    result.set('x-first-death-exchange', text(death.exchange));
  }
  result.set('x-last-death-reason', text(death.reason));
  result.set('x-last-death-queue', text(death.queue));
  result.set('x-last-death-exchange', text(death.exchange));
  // A client that republished the message may have replaced `x-death` with a non-array value, which is discarded.
  const deaths = known?.type === 'A' ? merged(known.value) : [];
  const isSame = (entry: FieldValue) =>
    entry.type === 'F' &&
    textOf(entry.value.get('queue')) === death.queue &&
    entry.value.get('reason')?.value === death.reason;
  const before = deaths.find(isSame);
  const others = deaths.filter((entry) => !isSame(entry));
  const entry = before?.type === 'F' ? counted(before.value) : entryOf(death);
  result.set(DEATHS, { type: 'A', value: [{ type: 'F', value: entry }, ...others] });
  return result;
}

/**
 * Merges the entries of one queue and reason, which a client or an old broker may have repeated. As in RabbitMQ, the
 * newest entry remains, and if it has no count, it gets the number of entries.
 */
function merged(deaths: readonly FieldValue[]): readonly FieldValue[] {
  if (deaths.length < 2) return deaths;
  const groups = new Map<string | number, { readonly newest: FieldValue; entries: number }>();
  for (const [index, death] of deaths.entries()) {
    const names = death.type === 'F' ? ['queue', 'reason'].map((name) => textOf(death.value.get(name))) : undefined;
    const key = names === undefined || names.includes(undefined) ? index : JSON.stringify(names);
    const group = groups.get(key) ?? { newest: death, entries: 0 };
    group.entries++;
    groups.set(key, group);
  }
  return Array.from(groups.values(), ({ newest, entries }) =>
    newest.type !== 'F' || entries === 1 || newest.value.has('count')
      ? newest
      : { type: 'F', value: new Map(newest.value).set('count', { type: 'l', value: entries }) },
  );
}

function counted(entry: FieldTable): FieldTable {
  const count = entry.get('count')?.value;
  return new Map(entry).set('count', { type: 'l', value: typeof count === 'number' ? count + 1 : 1 });
}

function entryOf({ reason, queue, time, exchange, routingKeys, expiration }: Death): FieldTable {
  const entry = new Map<string, FieldValue>([
    ['count', { type: 'l', value: 1 }],
    ['reason', text(reason)],
    ['queue', text(queue)],
    ['time', { type: 'T', value: time }],
    ['exchange', text(exchange)],
    ['routing-keys', { type: 'A', value: routingKeys.map(text) }],
  ]);
  if (expiration !== undefined) entry.set('original-expiration', text(expiration));
  return entry;
}
