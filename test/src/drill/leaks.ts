// The check of the promise that only members are served.
import type { Entry, Ledger } from './ledger.js';
import type { Violation } from './promises.js';

/** How long open subscriptions may outlast an invalidation (teams.md). */
export const GRACE_MS = 2000;

/** A frozen dispatcher cannot confirm an invalidation, but must not act on its old decisions when it continues. */
const isAnyFrozen = (ledger: Ledger, time: number): boolean =>
  ledger
    .all('frozen')
    .some(
      (entry) =>
        entry.at <= time &&
        !ledger.history(entry).some(({ type, at }) => type === 'thawed' && at > entry.at && at < time),
    );

/** Returns since when the user of an entry has had no access, or Infinity if the user may have it. */
function excludedSince(ledger: Ledger, entry: Entry, changes: readonly Entry[]): number {
  const before = changes.filter(({ at }) => at <= entry.at);
  const admission = before.findLastIndex(({ type }) => type === 'admitted');
  if (admission < 0) return Number.NEGATIVE_INFINITY;
  const isBinding = (each: Entry) => each.type === 'removed' && (each.isConfirmed || isAnyFrozen(ledger, each.at));
  return before.slice(admission).find(isBinding)?.at ?? Number.POSITIVE_INFINITY;
}

/** Returns the rows and answers that have reached a removed member, or a user who has never been one. */
export function* leaked(ledger: Ledger): Iterable<Violation> {
  const changes = Map.groupBy(
    [...ledger.all('admitted'), ...ledger.all('removed')].sort((a, b) => a.at - b.at),
    ({ id }) => id,
  );
  for (const entry of [...ledger.all('shown'), ...ledger.all('granted')]) {
    const { workload, id, at, what } = entry;
    const since = excludedSince(ledger, entry, changes.get(id) ?? []);
    const [verb, time, graceMs] =
      entry.type === 'shown' ? ['written', entry.writtenAt, GRACE_MS] : ['requested', entry.askedAt, 0];
    if (time <= since + graceMs) continue;
    const when = Number.isFinite(since) ? `${verb} ${time - since} ms after the removal` : 'without being a member';
    yield { kind: 'leaked', workload, at, detail: `${id} got "${what}", ${when}` };
  }
}
