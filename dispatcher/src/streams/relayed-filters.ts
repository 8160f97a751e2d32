// The tests of a filter that `check` cannot make. An edge learns the body of a relayed service only at run time,
// and any dispatcher learns only from a provider's responses that their attributes are copies of fields.
import { TrunklineError } from '@trunkline/proto';
import { RecentMap } from '../access/recent-map.js';
import { removedRead, unsetRead } from '../bodies/removed-reads.js';
import { type FieldRead, fieldReadsOf } from '../filters/field-reads.js';
import { needsAttributes } from '../filters/needs-attributes.js';
import type { Upstream } from '../providers/upstream.js';
import { revoke } from './delivery/announcements.js';
import { groupOf } from './delivery/lane.js';
import { reportedBoundary } from './inheritance.js';
import { warnOnce } from './provider-choice.js';
import type { Service } from './services.js';
import type { Stream } from './stream.js';

/** Holds about 4,000 short filters. */
const knownReads = new RecentMap<readonly FieldRead[]>(256 * 1024, 64);

/** The upstream subscriptions that have sent attributes which are copies of fields, as `trunkline provide` does. */
const copying = new WeakSet<Upstream>();

function readsOf(roleFilter: string): readonly FieldRead[] {
  const reads = knownReads.get(roleFilter) ?? fieldReadsOf(roleFilter);
  knownReads.set(roleFilter, reads);
  return reads;
}

const matchesNothing = (service: Service, code: number, filter: string): boolean =>
  (service.definition.lacksAttributes ?? service.factsOf(code)?.lacksAttributes) === true && needsAttributes(filter);

const noAttributes = (code: number): string =>
  `can never match, because the source of service ${code} sets no attributes; read body instead of attrs`;

/** Returns an error if a subscriber's own filter needs an attribute that the responses of a service cannot have. */
export function ownFilterRefusal(service: Service, code: number, filter: string): TrunklineError | undefined {
  if (!matchesNothing(service, code, filter)) return undefined;
  return new TrunklineError('FILTER_INVALID', `the filter ${noAttributes(code)}`);
}

/** Returns an error if the filter of a role depends on a field or attribute that the responses of a stream cannot have. */
export function filterRefusal(
  service: Service,
  { code, params }: Pick<Stream, 'code' | 'params'>,
  roleFilter: string,
): TrunklineError | undefined {
  if (roleFilter === '') return undefined;
  const refuse = (problem: string, message: string) => {
    warnOnce(service, { code }, `a role is refused, because its filter ${problem}`, { handler: undefined });
    return new TrunklineError('FORBIDDEN', `the role's filter reads ${message}`);
  };
  const facts = service.factsOf(code);
  const unset = matchesNothing(service, code, roleFilter)
    ? noAttributes(code)
    : facts?.lacksAttributes && unsetRead(readsOf(roleFilter), `service ${code}`);
  if (unset) return refuse(unset, `an attribute that service ${code} does not set`);
  const boundary = service.boundary ?? reportedBoundary(facts);
  if (boundary === undefined) return undefined;
  const isCopied = service.owner.find(code, params)?.upstreams.some((upstream) => copying.has(upstream));
  if (!isCopied && service.boundary !== undefined) return undefined;
  const removed = removedRead(readsOf(roleFilter), boundary.shape, isCopied ? 'fields' : 'either');
  if (removed === undefined) return undefined;
  return refuse(
    `${removed}, which the body of service ${code} does not declare; declare the field in the contract`,
    `a field that service ${code} does not declare`,
  );
}

/** Notes a response with the flag DERIVED. A filter on another attribute than a declared field would hide all of them. */
export function attributesCopied(stream: Stream, upstream: Upstream): void {
  if (copying.has(upstream)) return;
  copying.add(upstream);
  reviewRoleFilters(stream);
}

/** Ends the subscriptions that `filterRefusal` would refuse, after another body or origin of attributes has been reported. */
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
      const refusal =
        filterRefusal(service, stream, roleFilter) ?? ownFilterRefusal(service, code, options.filter!.text);
      if (refusal !== undefined) revoke(member, { code: refusal.code, message: refusal.message });
    }
  }
}
