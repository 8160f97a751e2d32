import { DeliveryLoop } from '../../../../dispatcher/dist/queues/groups/delivery-loop.js';
import { Group } from '../../../../dispatcher/dist/queues/groups/group.js';
import { GroupStorage } from '../../../../dispatcher/dist/queues/groups/group-storage.js';
import { type MessagePage, PAGE_MESSAGES } from '../../../../dispatcher/dist/queues/groups/message-page.js';
import { MessageStates } from '../../../../dispatcher/dist/queues/groups/message-states.js';
import { PublishBuffer } from '../../../../dispatcher/dist/queues/publish/publish-buffer.js';
import { Publisher, type Run } from '../../../../dispatcher/dist/queues/publish/publisher.js';
import { QueueGroups } from '../../../../dispatcher/dist/queues/queue-groups.js';
import { Reclaimer } from '../../../../dispatcher/dist/queues/storage/reclaimer.js';
import { Consumer } from '../../../../subscriber-sdk/dist/consumers/consumer.js';
import type { Canary } from '../canaries.js';
import { patch } from '../patch.js';

const ignore = () => undefined;

/** Queue bugs to inject into the real classes. */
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
    name: 'a resent publish is stored twice (§17)',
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
    name: 'unacknowledged messages are not requeued (§17)',
    checkers: ['convergence', 'never lost'],
    world: 'queues',
    break: () => patch(Group, 'requeue', ignore),
  },
  {
    name: 'a consumer receives more than its window (§17)',
    checkers: ['window'],
    world: 'queues',
    break: () => patch(DeliveryLoop, 'share', (_self, original, args) => (original(...args) as number) + 1),
  },
  {
    name: 'delivery counts are lost on restart (§17)',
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
    name: 'a group is stored with an outdated position (§17)',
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
    name: "a group's position moves backwards at run time (§17)",
    checkers: ['positions'],
    world: 'queues',
    break: () =>
      patch(Group, 'onTimer', ({ states }, original) => {
        original();
        states.position = Math.max(0, states.position - 1);
      }),
  },
  {
    name: 'out-of-order acknowledgements are not stored (§17)',
    checkers: ['acks'],
    world: 'queues',
    break: () => patch(MessageStates, 'takeChanges', () => new Map()),
  },
  {
    name: 'requeued messages are treated as acknowledged (§17)',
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
    name: 'a group keeps consumers whose sessions have ended (§17, rule 12)',
    checkers: ['convergence', 'nothing left'],
    world: 'queues',
    break: () => patch(Group, 'leave', ignore),
  },
  {
    name: "a group's filter is ignored (§17)",
    checkers: ['filter'],
    world: 'queues',
    break: () => patch(Group, 'wants', () => true),
  },
  {
    name: 'messages that all groups have processed are not removed (§17)',
    checkers: ['convergence', 'space'],
    world: 'queues',
    break() {
      const undo = [patch(QueueGroups, 'advanced', ignore), patch(QueueGroups, 'settledIn', () => [])];
      return () => {
        for (const restore of undo) restore();
      };
    },
  },
  {
    name: 'settled messages stay behind an unfinished one (§17)',
    checkers: ['space'],
    world: 'queues',
    break: () => patch(Reclaimer, 'examine', ignore),
  },
  {
    name: 'a buffered message that reached no handler counts as delivered (§17)',
    checkers: ['unseen'],
    world: 'queues',
    break: () =>
      patch(Group, 'requeue', (_self, original, [parts, delay, reason]) => original(parts, delay, reason, true)),
  },
  {
    name: 'delayed messages lose their redelivered flag in a crash (§17)',
    checkers: ['marks'],
    world: 'queues',
    break: () =>
      patch(MessageStates, 'restorePage', (_self, original, [index, page, last]) =>
        original(index, page, last, Number.NEGATIVE_INFINITY),
      ),
  },
  {
    name: 'an outdated acknowledgement settles a new delivery (§17)',
    checkers: ['settled'],
    world: 'queues',
    break: () => patch(Consumer, 'takeBack', ignore),
  },
  {
    name: 'every commit rewrites all pages of a group (§17)',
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
