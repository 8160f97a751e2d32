import { DeadLetters } from '../../../../dispatcher/dist/amqp/broker/queues/dead-letters.js';
import { ChannelConsumer } from '../../../../dispatcher/dist/amqp/connection/channel-consumer.js';
import { Confirms } from '../../../../dispatcher/dist/amqp/connection/confirms.js';
import { Unacknowledged } from '../../../../dispatcher/dist/amqp/connection/unacknowledged.js';
import { DeliveryLoop } from '../../../../dispatcher/dist/queues/groups/delivery-loop.js';
import { Group } from '../../../../dispatcher/dist/queues/groups/group.js';
import { Member } from '../../../../dispatcher/dist/queues/groups/member.js';
import { MessageStates } from '../../../../dispatcher/dist/queues/groups/message-states.js';
import { PublishBuffer } from '../../../../dispatcher/dist/queues/publish/publish-buffer.js';
import type { Run } from '../../../../dispatcher/dist/queues/publish/publisher.js';
import type { Canary } from '../canaries.js';
import { patch } from '../patch.js';

const ignore = () => undefined;

interface Delivered {
  readonly redelivered: boolean;
}

/** Rules of AMQP, broken in the real classes. */
export const amqpCanaries: readonly Canary[] = [
  {
    name: 'a publish over AMQP is confirmed before it is stored',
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
    name: 'a confirm speaks for publishes that are not stored',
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
    name: 'what an AMQP client did not acknowledge is forgotten',
    checkers: ['convergence', 'never lost', 'order'],
    world: 'amqp',
    break: () => patch(Group, 'requeue', ignore),
  },
  {
    name: 'what was given back comes behind newer messages',
    checkers: ['order'],
    world: 'amqp',
    break: () => patch(Member, 'nack', (_self, original, [ranges]) => original(ranges, 300, '')),
  },
  {
    name: 'redelivered is not said',
    checkers: ['marks'],
    world: 'amqp',
    break: () =>
      patch(ChannelConsumer, 'deliver', (_self, original, [delivery]) =>
        original({ ...(delivery as Delivered), redelivered: false }),
      ),
  },
  {
    name: 'redelivered is said of everything',
    checkers: ['marks'],
    world: 'amqp',
    break: () =>
      patch(ChannelConsumer, 'deliver', (_self, original, [delivery]) =>
        original({ ...(delivery as Delivered), redelivered: true }),
      ),
  },
  {
    name: 'the prefetch is one too many',
    checkers: ['prefetch'],
    world: 'amqp',
    break: () =>
      patch(DeliveryLoop, 'share', (_self, original, args) =>
        Math.min(Number(args[1]), (original(...args) as number) + 1),
      ),
  },
  {
    name: 'an acknowledgement over AMQP is not stored',
    checkers: ['acks', 'convergence'],
    world: 'amqp',
    break: () => patch(MessageStates, 'takeChanges', () => new Map()),
  },
  {
    name: 'an acknowledgement of several is one of the last',
    checkers: ['convergence', 'acks'],
    world: 'amqp',
    break: () => patch(Unacknowledged, 'settle', (_self, original, [tag, , sink]) => original(tag, false, sink)),
  },
  {
    name: 'what is rejected is dropped',
    checkers: ['never lost'],
    world: 'amqp',
    break: () =>
      patch(DeadLetters, 'send', (_self, _original, [, , confirm]) => {
        const { assigned, stored } = confirm as { assigned?(): void; stored(...args: number[]): void };
        assigned?.call(confirm);
        stored.call(confirm, 0, 1, 0);
      }),
  },
];
