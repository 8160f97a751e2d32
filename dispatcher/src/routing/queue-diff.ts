import type { ConfiguredQueue } from './configuration.js';
import { labelOf } from './plan/effect.js';

/** The configured queues that differ between two configurations. Queues are identified by their code. */
export interface QueueDiff {
  readonly added: readonly ConfiguredQueue[];
  readonly removed: readonly ConfiguredQueue[];
  /** The new form of each changed queue, and the names of the settings that differ. */
  readonly changed: readonly { readonly after: ConfiguredQueue; readonly fields: readonly string[] }[];
}

export function diffQueues(before: readonly ConfiguredQueue[], after: readonly ConfiguredQueue[]): QueueDiff {
  const old = new Map(before.map((queue) => [queue.code, queue]));
  const kept = new Set(after.map(({ code }) => code));
  return {
    added: after.filter(({ code }) => !old.has(code)),
    removed: before.filter(({ code }) => !kept.has(code)),
    changed: after.flatMap((queue) => {
      const fields = changedSettings(old.get(queue.code) ?? queue, queue);
      return fields.length === 0 ? [] : { after: queue, fields };
    }),
  };
}

export function changedSettings(before: ConfiguredQueue, after: ConfiguredQueue): string[] {
  const settingsOf = ({ options, ...rest }: ConfiguredQueue): Record<string, unknown> => ({ ...rest, ...options });
  const [old, next] = [settingsOf(before), settingsOf(after)];
  return Object.keys({ ...old, ...next }).filter((name) => JSON.stringify(old[name]) !== JSON.stringify(next[name]));
}

/** Describes the changed queues for logs and for the answer to a reload. */
export function queueChanges({ added, removed, changed }: QueueDiff = diffQueues([], [])): object {
  const label = ({ code, name }: ConfiguredQueue) => labelOf(name, code);
  return {
    added: added.map(label),
    removed: removed.map(label),
    changed: changed.map(({ after, fields }) => ({ name: label(after), fields })),
  };
}
