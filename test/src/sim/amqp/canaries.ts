import { BrokerChannelImpl } from '../../../../dispatcher/dist/amqp/broker/channel.js';
import { DeadLetters } from '../../../../dispatcher/dist/amqp/broker/queues/dead-letters.js';
import { LengthLimit } from '../../../../dispatcher/dist/amqp/broker/queues/length-limit.js';
import { ChannelConsumer } from '../../../../dispatcher/dist/amqp/connection/channel-consumer.js';
import { Confirms } from '../../../../dispatcher/dist/amqp/connection/confirms.js';
import { PublishBarrier } from '../../../../dispatcher/dist/amqp/connection/publish-barrier.js';
import { Unacknowledged } from '../../../../dispatcher/dist/amqp/connection/unacknowledged.js';
import { MemoryBudget } from '../../../../dispatcher/dist/memory/budget.js';
import { DeliveryLoop } from '../../../../dispatcher/dist/queues/groups/delivery-loop.js';
import { FairShare } from '../../../../dispatcher/dist/queues/groups/fair-share.js';
import { Group } from '../../../../dispatcher/dist/queues/groups/group.js';
import { Member } from '../../../../dispatcher/dist/queues/groups/member.js';
import { MessageStates } from '../../../../dispatcher/dist/queues/groups/message-states.js';
import { PublishBuffer } from '../../../../dispatcher/dist/queues/publish/publish-buffer.js';
import type { Run } from '../../../../dispatcher/dist/queues/publish/publisher.js';
import { SharedMessages } from '../../../../dispatcher/dist/queues/storage/shared-chunk.js';
import type { Canary } from '../canaries.js';
import { patch } from '../patch.js';

const ignore = () => undefined;

interface Delivered {
  readonly redelivered: boolean;
}

/** AMQP bugs to inject into the real classes. */
export const amqpCanaries: readonly Canary[] = [
  {
    name: 'an AMQP publish is confirmed before it is stored',
    checkers: ['never lost'],
    world: 'amqp',
    break: () =>
      patch(PublishBuffer, 'takeBatch', (_self, original, args) => {
        const batch = original(...args) as { runs: readonly Run[] } | undefined;
        for (const run of batch?.runs ?? []) {
          run.confirm.stored(run.number, run.count, run.sequence);
          Object.assign(run, { confirm: { stored: ignore, refused: ignore } });
        }
        return batch;
      }),
  },
  {
    name: 'publishes are accepted during a memory alarm',
    checkers: ['memory budget'],
    world: 'amqp',
    break: () => patch(MemoryBudget, 'admits', () => true),
  },
  {
    name: 'the body of a fanned-out message is not accounted',
    checkers: ['memory budget'],
    world: 'amqp',
    break: () =>
      patch(SharedMessages, 'retain', (self, original) => {
        original();
        if (Reflect.get(self, 'references') === 1) Reflect.get(self, 'memory').queues.add(-256);
      }),
  },
  {
    name: 'a confirm covers publishes that are not stored yet',
    checkers: ['never lost', 'confirms'],
    world: 'amqp',
    break: () =>
      patch(Confirms, 'flush', (_self, original, [write]) =>
        original((tag: number, _multiple: boolean, taken: boolean) =>
          (write as (...args: unknown[]) => void)(tag + 1, true, taken),
        ),
      ),
  },
  {
    name: 'unacknowledged AMQP messages are not requeued',
    checkers: ['convergence', 'never lost', 'order'],
    world: 'amqp',
    break: () => patch(Group, 'requeue', ignore),
  },
  {
    name: 'requeued messages are delivered after newer messages',
    checkers: ['order'],
    world: 'amqp',
    break: () => patch(Member, 'nack', (_self, original, [ranges]) => original(ranges, 300, '')),
  },
  {
    name: 'the redelivered flag is never set',
    checkers: ['marks'],
    world: 'amqp',
    break: () =>
      patch(ChannelConsumer, 'deliver', (_self, original, [delivery]) =>
        original({ ...(delivery as Delivered), redelivered: false }),
      ),
  },
  {
    name: 'the redelivered flag is always set',
    checkers: ['marks'],
    world: 'amqp',
    break: () =>
      patch(ChannelConsumer, 'deliver', (_self, original, [delivery]) =>
        original({ ...(delivery as Delivered), redelivered: true }),
      ),
  },
  {
    name: 'the prefetch limit is exceeded by one',
    checkers: ['prefetch'],
    world: 'amqp',
    break: () =>
      patch(DeliveryLoop, 'share', (_self, original, args) =>
        Math.min(Number(args[1]), (original(...args) as number) + 1),
      ),
  },
  {
    name: 'an AMQP acknowledgement is not stored',
    checkers: ['acks', 'convergence'],
    world: 'amqp',
    break: () => patch(MessageStates, 'takeChanges', () => new Map()),
  },
  {
    name: 'a cumulative acknowledgement covers only the last message',
    checkers: ['convergence', 'acks'],
    world: 'amqp',
    break: () => patch(Unacknowledged, 'settle', (_self, original, [tag, , sink]) => original(tag, false, sink)),
  },
  {
    name: 'rejected messages are dropped instead of dead-lettered',
    checkers: ['never lost'],
    world: 'amqp',
    break: () =>
      patch(DeadLetters, 'send', (_self, _original, [, , confirm]) => {
        const { assigned, stored } = confirm as { assigned?(): void; stored(...args: number[]): void };
        assigned?.call(confirm);
        stored.call(confirm, 0, 1, 0);
      }),
  },
  {
    name: "a channel's methods overtake its publishes",
    checkers: ['channel order'],
    world: 'channels',
    break: () => patch(PublishBarrier, 'applies', () => false),
  },
  {
    name: 'an acknowledgement overtakes a publish to the same length-limited queue',
    checkers: ['channel order'],
    world: 'channels',
    break: () => patch(BrokerChannelImpl, 'routed', ignore),
  },
  {
    name: 'reject-publish ignores the free prefetch of consumers',
    checkers: ['channel order'],
    world: 'channels',
    break: () => patch(LengthLimit, 'outflow', () => 0),
  },
  {
    name: 'consumers that share a prefetch limit are always woken in the same order',
    checkers: ['fairness'],
    world: 'channels',
    break: () =>
      patch(FairShare, 'resume', (self) => {
        for (const consumer of [...(Reflect.get(self, 'waiting') as Set<{ wake(): void }>)]) consumer.wake();
      }),
  },
];
