import { backlogOf, blockedKeyText, idleConsumerLines } from '@trunkline/dispatcher/internal/words';
import type { GroupRow, ViewRow } from './columns.js';
import { table } from './table.js';

/** Formats the consumer groups of the `queues` view, with one row per group. */
export function groupTable(queues: readonly ViewRow[]): string[] {
  const rows = queues.flatMap(({ name: queue, groups }) =>
    (groups as GroupRow[]).map((group) => {
      const { name, members, delayed = 0, held = 0, blockedKey, outstanding, position, paused } = group;
      const state = paused === true ? 'paused' : members.length === 0 ? 'no consumers' : 'active';
      const note = `${delayed > 0 ? `, ${delayed} delayed` : ''}${held > 0 ? `, ${held} held` : ''}`;
      return [
        queue,
        name,
        members.length,
        backlogOf(group),
        outstanding,
        position,
        [state + note, ...(blockedKey ? [blockedKeyText(blockedKey)] : []), ...idleConsumerLines(members)].join('; '),
      ];
    }),
  );
  if (rows.length === 0) return [];
  return ['', ...table(['queue', 'group', 'consumers', 'backlog', 'unacknowledged', 'position', 'state'], rows)];
}
