import { DeliveryRate } from '../../../../dispatcher/dist/queues/groups/delivery-rate.js';
import { Group } from '../../../../dispatcher/dist/queues/groups/group.js';
import { KeyOrder } from '../../../../dispatcher/dist/queues/groups/key-order.js';
import { KeySchedule } from '../../../../dispatcher/dist/queues/groups/key-schedule.js';
import type { Canary } from '../canaries.js';
import { patch } from '../patch.js';
import type { Check } from './checker.js';
import { simulateOrdering } from './simulation.js';

const ignore = () => undefined;
const groupOf = (keys: KeyOrder) => Reflect.get(keys, 'group') as Group;

const canary = (name: string, checkers: readonly Check[], breakIt: Canary['break']): Canary => ({
  name: `${name} (ordering)`,
  checkers,
  world: simulateOrdering,
  break: breakIt,
});

export const orderCanaries: readonly Canary[] = [
  canary('a key is freed before the commit', ['order'], () =>
    patch(KeyOrder, 'awaitCommit', (self, original, [finished, isAcknowledged]) => {
      if (!isAcknowledged) return original(finished, false);
      return (Reflect.get(self, 'acknowledged') as unknown[]).push(...(finished as unknown[]));
    }),
  ),
  canary('a restored group does not list its unfinished messages', ['predecessors', 'order', 'overlap'], () =>
    patch(KeyOrder, 'firstUnlisted', (self, original) => (groupOf(self).durable ? undefined : original())),
  ),
  canary('the successor of a removed job starts beside it', ['overlap'], () =>
    patch(KeyOrder, 'awaitCommit', (self, original, [finished, isAcknowledged]) =>
      original(finished, isAcknowledged || groupOf(self).durable),
    ),
  ),
  canary('a timeout frees its key', ['overlap', 'order'], () => patch(KeyOrder, 'isHead', () => false)),
  canary('a delayed job frees its key', ['predecessors'], () =>
    patch(Group, 'delay', (self, original, args) => {
      self.keyOrder?.settled(args[0] as number, args[0] as number, 0, true);
      return original(...args);
    }),
  ),
  canary('a scheduled job joins its key early', ['predecessors'], () =>
    patch(KeySchedule, 'dueBy', (_self, original, [time]) => original((time as number) + 2000)),
  ),
  canary('a due job joins behind later ones', ['predecessors'], () => patch(KeyOrder, 'dueBefore', ignore)),
  canary('a dead letter keeps its key', ['progress', 'lost'], () =>
    patch(KeyOrder, 'settled', (_self, original, args) => args[3] && original(...args)),
  ),
  canary('a held job stops all keys', ['progress'], () =>
    patch(Group, 'pump', (self, original) => {
      const limit = { get: () => (self.states.heldCount > 0 ? 'held' : undefined), configurable: true };
      const hasRoomAhead = { value: false, configurable: true };
      if (self.keyOrder) Object.defineProperties(self.keyOrder, { limit, hasRoomAhead });
      return original();
    }),
  ),
  canary('a held job is dropped', ['lost', 'predecessors'], () =>
    patch(KeyOrder, 'append', (self, original, args) => {
      const sequence = args[1] as number;
      if (sequence % 16 === 0) queueMicrotask(() => groupOf(self).settle(sequence, sequence));
      return original(...args);
    }),
  ),
  canary('a closed key order keeps its memory', ['leaks'], () => patch(KeyOrder, 'close', ignore)),
  canary('a delivery does not count toward the rate', ['rate'], () => patch(DeliveryRate, 'spend', ignore)),
  canary('a restored group reports the messages that it had skipped', ['gaps'], () => patch(Group, 'passTo', ignore)),
  canary('a restored group passes unread messages', ['lost', 'progress', 'predecessors'], () =>
    patch(Group, 'passTo', (self, original) => original(self.queue.last)),
  ),
];
