// An edge learns the body of a relayed service only at run time, so `check` cannot test its roles' filters against it.
import { TrunklineError } from '@trunkline/proto';
import { RecentMap } from '../access/recent-map.js';
import { removedRead } from '../bodies/removed-reads.js';
import { type FieldRead, fieldReadsOf } from '../filters/field-reads.js';
import { revoke } from './delivery/announcements.js';
import { groupOf } from './delivery/lane.js';
import { reportedBoundary } from './inheritance.js';
import { warnOnce } from './provider-choice.js';
import type { Service } from './services.js';
import type { Stream } from './stream.js';

/** Holds about 4,000 short filters. */
const knownReads = new RecentMap<readonly FieldRead[]>(256 * 1024, 64);

/** Returns an error if the filter of a role depends on a field that the upstream dispatcher removes. */
export function filterRefusal(service: Service, code: number, roleFilter: string): TrunklineError | undefined {
  const boundary = roleFilter === '' ? undefined : reportedBoundary(service.factsOf(code));
  if (boundary === undefined) return undefined;
  let reads = knownReads.get(roleFilter);
  if (reads === undefined) {
    reads = fieldReadsOf(roleFilter);
    knownReads.set(roleFilter, reads);
  }
  const removed = removedRead(reads, boundary.shape, 'either');
  if (removed === undefined) return undefined;
  const problem = `the filter of a role ${removed}, which the body of service ${code} does not declare`;
  warnOnce(service, { code }, `${problem}, so the role is refused: declare the field at the central dispatcher`, {
    handler: undefined,
  });
  return new TrunklineError('FORBIDDEN', `the role's filter reads a field that service ${code} does not declare`);
}

/** Ends the subscriptions that `filterRefusal` would refuse, after another body has been reported. */
export function reviewRoleFilters(stream: Stream): void {
  const { service, code } = stream;
  for (const { options, isGroup, members } of [...stream.allLanes()]) {
    for (const member of options.filter === undefined ? [] : [...members]) {
      const roleFilter = member.peer.principal.role.filterFor(
        'subscribe',
        code,
        member.params,
        groupOf(options, isGroup),
      );
      const refusal = filterRefusal(service, code, roleFilter);
      if (refusal !== undefined) revoke(member, { code: refusal.code, message: refusal.message });
    }
  }
}
