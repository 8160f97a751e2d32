import type { MethodName } from '../../../../dispatcher/dist/amqp/codec/methods.js';

export type Fields = Readonly<Record<string, unknown>>;

/** One method that a client sends. Steps are plain JSON, so that a sequence can be printed, minimised and recorded. */
export interface Step {
  readonly channel: number;
  readonly method: MethodName;
  /** Arguments of the method. Omitted arguments are false, zero or empty. */
  readonly args: Fields;
  /** Body and properties of a `basic.publish`. The body identifies the message. */
  readonly body?: string;
  readonly properties?: Fields;
  /** For an acknowledgement without a delivery tag: selects one of the channel's unacknowledged deliveries. */
  readonly pick?: number;
  /** Whether the next step is sent in the same write, without waiting for the effects of this step. */
  readonly pipelined?: boolean;
}

/** Everything that a broker sent in response to a batch of steps, followed by the state of its queues. */
export type Outcome = readonly string[];

export const WORK_QUEUES = ['q1', 'q2', 'q3'] as const;
export const EXCHANGES = ['x1', 'x2', 'x3'] as const;
/**
 * Each work queue has its own dead letter exchange and queue, because the order of dead letters from different queues is
 * not defined.
 */
export const deadQueueOf = (queue: string): string => `dead-${queue}`;
export const deadExchangeOf = (queue: string): string => `dlx-${queue}`;
export const QUEUES = [...WORK_QUEUES, ...WORK_QUEUES.map(deadQueueOf)];

/** Channels up to this number share a connection. Higher channels use a second connection. */
export const FIRST_CONNECTION = 3;

/** Returns the queue that a channel consumes from. The last channel competes with the first. */
export const queueOf = (channel: number): string => WORK_QUEUES[(channel - 1) % WORK_QUEUES.length]!;

/** Splits a sequence into the groups of steps that are sent together. */
export function batchesOf(steps: readonly Step[]): Step[][] {
  const batches: Step[][] = [];
  for (const step of steps) {
    const before = batches.at(-1)?.at(-1);
    if (before?.pipelined && before.channel === step.channel) batches.at(-1)!.push(step);
    else batches.push([step]);
  }
  return batches;
}
