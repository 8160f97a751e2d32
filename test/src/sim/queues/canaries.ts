import { DeliveryLoop } from '../../../../dispatcher/dist/queues/groups/delivery-loop.js';
import { Group } from '../../../../dispatcher/dist/queues/groups/group.js';
import { GroupStorage } from '../../../../dispatcher/dist/queues/groups/group-storage.js';
import { type MessagePage, PAGE_MESSAGES } from '../../../../dispatcher/dist/queues/groups/message-page.js';
import { MessageStates } from '../../../../dispatcher/dist/queues/groups/message-states.js';
import { PublishBuffer } from '../../../../dispatcher/dist/queues/publish/publish-buffer.js';
import { Publisher, type Run } from '../../../../dispatcher/dist/queues/publish/publisher.js';
import { QueueGroups } from '../../../../dispatcher/dist/queues/queue-groups.js';
import { Consumer } from '../../../../subscriber-sdk/dist/consumers/consumer.js';
import type { Canary } from '../canaries.js';
import { patch } from '../patch.js';

const ignore = () => undefined;

/** Rules of queues, broken in the real classes. */
export const queueCanaries: readonly Canary[] = [
  {
    name: 'a publish is confirmed before it is stored (§17)',
    checkers: ['never lost', 'stored once'],
    world: 'queues',
    break: () =>
      patch(PublishBuffer, 'takeBatch', (_self, original, args) => {
        const batch = original(...args) as { runs: readonly Run[] } | undefined;
        for (const { confirm, number, count, sequence } of batch?.runs ?? []) confirm.stored(number, count, sequence);
        return batch;
      }),
  },
  {
    name: 'a publish that is sent again is stored again (§17)',
    checkers: ['stored once'],
    world: 'queues',
    break: () => patch(Publisher, 'find', ignore),
  },
  {
    name: 'an acknowledgement is confirmed before it is stored (§17)',
    checkers: ['acks'],
    world: 'queues',
    break: () => patch(GroupStorage, 'whenStored', (_self, _original, [done]) => (done as () => void)()),
  },
  {
    name: 'what was delivered and not acknowledged is forgotten (§17)',
    checkers: ['convergence', 'never lost'],
    world: 'queues',
    break: () => patch(Group, 'requeue', ignore),
  },
  {
    name: 'a member gets more than its window (§17)',
    checkers: ['window'],
    world: 'queues',
    break: () => patch(DeliveryLoop, 'share', (_self, original, args) => (original(...args) as number) + 1),
  },
  {
    name: 'counts of deliveries are forgotten at a restart (§17)',
    checkers: ['counts'],
    world: 'queues',
    break: () =>
      patch(MessageStates, 'restorePage', (_self, original, args) => {
        const page = args[1] as MessagePage;
        for (let offset = 0; offset < PAGE_MESSAGES; offset++) page.setCount(offset, 0);
        return original(...args);
      }),
  },
  {
    name: 'a group is stored as it was before (§17)',
    checkers: ['positions', 'acks'],
    world: 'queues',
    break: () =>
      patch(GroupStorage, 'prepareCommit', (self, original) => {
        const { states } = (self as unknown as { group: Group }).group;
        const { position } = states;
        states.position = Math.max(0, position - (position % 7));
        const commit = original();
        states.position = position;
        return commit;
      }),
  },
  {
    name: 'a position goes back while the dispatcher runs (§17)',
    checkers: ['positions'],
    world: 'queues',
    break: () =>
      patch(Group, 'onTimer', ({ states }, original) => {
        original();
        states.position = Math.max(0, states.position - 1);
      }),
  },
  {
    name: 'what was acknowledged out of order is not stored (§17)',
    checkers: ['acks'],
    world: 'queues',
    break: () => patch(MessageStates, 'takeChanges', () => new Map()),
  },
  {
    name: 'a group forgets which of what it read waits (§17)',
    checkers: ['convergence', 'never lost'],
    world: 'queues',
    break: () =>
      patch(Group, 'requeue', (self, original, args) => {
        const [parts] = args as [readonly { first: number; last: number }[]];
        for (const { first, last } of parts) self.settle(first, last);
        return original([], ...args.slice(1));
      }),
  },
  {
    name: 'a group keeps members whose sessions are gone (§17, rule 12)',
    checkers: ['convergence', 'nothing left'],
    world: 'queues',
    break: () => patch(Group, 'leave', ignore),
  },
  {
    name: 'a redelivery passes the filter (§17)',
    checkers: ['filter'],
    world: 'queues',
    break: () => patch(DeliveryLoop, 'isWanted', () => true),
  },
  {
    name: 'what all groups are past is kept (§17)',
    checkers: ['convergence'],
    world: 'queues',
    break: () => patch(QueueGroups, 'advanced', ignore),
  },
  {
    name: 'what no handler has begun with counts as delivered (§17)',
    checkers: ['unseen'],
    world: 'queues',
    break: () =>
      patch(Group, 'requeue', (_self, original, [parts, delay, reason]) => original(parts, delay, reason, true)),
  },
  {
    name: 'delayed messages that were delivered before a kill come again unmarked (§17)',
    checkers: ['marks'],
    world: 'queues',
    break: () =>
      patch(MessageStates, 'restorePage', (_self, original, [index, page, last]) =>
        original(index, page, last, Number.NEGATIVE_INFINITY),
      ),
  },
  {
    name: 'an old handle settles a new delivery (§17)',
    checkers: ['settled'],
    world: 'queues',
    break: () => patch(Consumer, 'takeBack', ignore),
  },
  {
    name: 'every page of a group is stored with each commit (§17)',
    checkers: ['commit size'],
    world: 'queues',
    break: () =>
      patch(MessageStates, 'takeChanges', (self, original) => {
        const { changed, pages } = self as unknown as { changed: Set<number>; pages: Map<number, unknown> };
        for (const index of pages.keys()) changed.add(index);
        return original();
      }),
  },
];
