import type { Method } from '../../../../dispatcher/dist/amqp/codec/methods.js';
import { EMPTY_TABLE } from '../../../../dispatcher/dist/amqp/codec/table.js';
import { method, publish } from '../../support/amqp-frames.js';
import { Violation } from '../../support/simulated-runtime.js';
import { CHANNEL, type Probe, type ProbeChannel, queueFrames } from './probe.js';

const BACKLOG = 60;

/**
 * Checks that a channel-wide prefetch is shared fairly. Consumes several queues with backlogs, and fails if a queue
 * with ready messages is passed over for longer than one round of turns.
 */
export class FairnessChecker implements Probe {
  delivered = 0;
  private readonly prefetch: number;
  /** For each queue, the number of undelivered messages and of deliveries from other queues since its last one. */
  private readonly queues = new Map<string, { left: number; passed: number }>();
  private consumers = 0;

  constructor(
    name: string,
    private readonly channel: ProbeChannel,
  ) {
    const { dice } = channel;
    this.prefetch = dice.between(1, 6);
    for (let index = dice.between(2, 4); index > 0; index--)
      this.queues.set(`${name}.${index}`, { left: BACKLOG, passed: 0 });
  }

  get done(): boolean {
    return this.delivered === this.queues.size * BACKLOG;
  }

  start(): void {
    const { channel } = this;
    const names = [...this.queues.keys()];
    channel.send(
      ...names.map((queue) => queueFrames(queue).declare(channel.dice.chance(0.5), EMPTY_TABLE)),
      ...names.flatMap((queue) => Array.from({ length: BACKLOG }, () => publish(CHANNEL, queue, 'job'))),
      method(CHANNEL, 'basic.qos', { prefetchSize: 0, prefetchCount: this.prefetch, global: true }),
      ...names.map((queue) => queueFrames(queue).consume(false)),
    );
  }

  onMethod(said: Method): void {
    const { channel, queues } = this;
    if (said.name === 'basic.consume-ok') this.consumers++;
    if (said.name !== 'basic.deliver') return;
    const { consumerTag, deliveryTag } = said.args;
    this.delivered++;
    for (const [name, queue] of queues) {
      if (name === consumerTag) {
        queue.left--;
        queue.passed = 0;
      } else if (queue.left > 0 && this.consumers === queues.size && ++queue.passed > this.prefetch * queues.size) {
        channel.fail(new Violation('fairness', 'AMQP', `${name} was passed over for ${queue.passed} deliveries`));
      }
    }
    const ack = method(CHANNEL, 'basic.ack', { deliveryTag, multiple: false });
    channel.later(channel.dice.between(0, 20), () => channel.send(ack));
  }
}
