import { type Destination, lackMemory, type MemoryBudget } from '../memory/budget.js';
import type { Confirm, PublishRefusal, Queue, QueueName, Queues } from '../queues/index.js';
import type { RecordDefinition, ServiceDefinition } from '../routing/service.js';
import { isMarker, postNumberOf, RecordingWriters } from './recording-markers.js';

/** Called with the destination queues of a response. Returns false if the response must not be published. */
type Admits = (queues: readonly Destination[]) => boolean;

/** Publishes recorded responses to AMQP exchanges. */
export interface ExchangePort {
  /** Publishes a message in Trunkline's wire format. A message that matches no binding is also confirmed as stored. */
  publishTo(
    exchange: QueueName,
    message: Uint8Array,
    confirm: Confirm,
    admits: Admits,
    refusedBy?: (queue: Queue) => void,
  ): void;
  queuesOf(exchange: QueueName): readonly Queue[];
}

/** Consecutive responses, posts or markers of one service. */
export interface RecordedRun {
  readonly record: RecordDefinition;
  readonly messages: readonly Uint8Array[];
  /** The sender of a post learns of a refusal, so that leaves no gap. */
  readonly isPushed: boolean;
}

export interface StoreEvents {
  /** Called with the message's index in the run. */
  refused(index: number, refusal: PublishRefusal): void;
  /** Called once all messages have been stored or refused. */
  done(): void;
}

const NO_MEMORY: PublishRefusal = {
  code: 'LIMIT_EXCEEDED',
  message: 'the recording queue lacks memory during the memory alarm',
  retryable: true,
};

const addGap = (queue: Queue): void => queue.ensureGaps().add();

/** Stores responses and gaps in the queues and exchanges of this dispatcher. */
export class RecordingTargets {
  exchanges: ExchangePort | undefined = undefined;
  /** Number of messages that the queues have neither stored nor refused yet. */
  unconfirmed = 0;
  private readonly writers = new RecordingWriters();
  private readonly resumed = new WeakSet<Queue>();

  constructor(
    private readonly memory: MemoryBudget,
    private readonly queues: () => Queues,
  ) {}

  private queuesOf({ exchange, queue: code = 0 }: RecordDefinition): readonly Queue[] {
    if (exchange !== undefined) return this.exchanges?.queuesOf(exchange) ?? [];
    const queue = this.queues().find(code);
    return queue === undefined ? [] : [queue];
  }

  /** Notes that a target has not been recorded to since its previous process stopped, which may have been killed. */
  resume(record: RecordDefinition): void {
    for (const queue of this.queuesOf(record)) {
      if (queue.wasRestored && !this.resumed.has(queue)) addGap(queue);
      this.resumed.add(queue);
    }
  }

  /**
   * Tells each queue which services record into it, and which of those that once did are served without it.
   * @param definitionOf Returns the definition that serves a code.
   */
  noteServices(
    services: Iterable<ServiceDefinition>,
    definitionOf: (code: number) => ServiceDefinition | undefined,
  ): void {
    for (const { from, record } of services)
      for (const queue of record ? this.queuesOf(record) : []) queue.ensureRecordedServices().note(from, true);
    for (const { queue } of this.queues().allStored()) {
      const { recordedServices } = queue;
      if (recordedServices === undefined) continue;
      for (const code of recordedServices.codes()) {
        const definition = definitionOf(code);
        if (definition === undefined) continue;
        const { record } = definition;
        // The queues of an exchange are unknown until the broker has started.
        if (record?.exchange !== undefined && this.exchanges === undefined) continue;
        recordedServices.note(code, record !== undefined && this.queuesOf(record).includes(queue));
      }
    }
  }

  private mark(record: RecordDefinition, marker: Uint8Array): void {
    const place = this.writers.note(marker);
    if (place === 'continuation') return;
    for (const queue of this.queuesOf(record)) if (place === 'loss' || queue.wasRestored) addGap(queue);
  }

  store({ record, messages, isPushed }: RecordedRun, events: StoreEvents): void {
    const { memory, exchanges } = this;
    const { exchange } = record;
    const queues = exchange === undefined ? this.queuesOf(record) : [];
    const [queue] = queues;
    let open = messages.length;
    this.unconfirmed += open;
    let blockedBy: readonly Destination[] = [];
    // Keep the provider paused while the queues lack memory.
    const release = () => (lackMemory(blockedBy, 0) ? memory.whenAvailable(release) : events.done());
    const settle = () => {
      this.unconfirmed--;
      if (--open === 0) release();
    };
    const refusedBy = isPushed ? undefined : addGap;
    const confirm: Confirm = {
      stored: settle,
      refused: (index, _count, refusal) => {
        if (queue !== undefined) refusedBy?.(queue);
        else if (refusal === NO_MEMORY && !isPushed) this.queuesOf(record).forEach(addGap);
        events.refused(index, refusal);
        settle();
      },
    };
    let index = 0;
    const admits: Admits = (destinations) => {
      if (!memory.isFull || !lackMemory(destinations, 0)) return true;
      if (!isPushed) blockedBy = destinations;
      // Each provider can still use up its credit, and the credit of many providers can exceed the memory limit.
      if (!isPushed && !memory.isOverrun) return true;
      confirm.refused(index, 1, NO_MEMORY);
      return false;
    };
    for (; index < messages.length; index++) {
      const message = messages[index]!;
      if (isMarker(message)) {
        this.mark(record, message);
        settle();
      } else if (exchange !== undefined && exchanges !== undefined)
        exchanges.publishTo(exchange, message, numbered(confirm, index), admits, refusedBy);
      else if (queue === undefined) confirm.refused(index, 1, missingTarget(record));
      else if (admits(queues)) {
        const { publishBuffer: buffer } = queue;
        const { publisher, number = index } = postNumberOf(messages[index - 1]) ?? {};
        if (publisher === undefined) buffer.append(message, 0, message.length, 1, index, confirm);
        else
          buffer.publish(buffer.publisher(publisher), message, 0, message.length, 1, number, numbered(confirm, index));
      }
    }
  }
}

const numbered = (confirm: Confirm, index: number): Confirm => ({
  stored: confirm.stored,
  refused: (_number, count, refusal) => confirm.refused(index, count, refusal),
});

function missingTarget({ exchange, queue }: RecordDefinition): PublishRefusal {
  const message = exchange === undefined ? `queue ${queue} does not exist` : 'the AMQP broker is not running';
  return { code: 'UNKNOWN_SERVICE', message, retryable: true };
}
