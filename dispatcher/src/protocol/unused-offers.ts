import { type ErrorCode, NO_SERVICE, payload, Type } from '@trunkline/proto/internal';
import type { Peer } from '../peers/peer.js';
import type { OfferedRange } from '../providers/offers.js';
import type { Provider } from '../providers/provider.js';
import type { ForwardingTable } from '../routing/forwarding-table.js';
import { SOURCES_PROVIDER } from '../sources/definitions.js';

/** Maximum number of codes and ranges listed in the text of a NOTICE. */
const MAX_NAMED = 5;

interface Reason {
  /** Error code of the NOTICE to the provider. Empty if the notice says that the offered service codes are in use. */
  readonly code: ErrorCode | '';
  readonly text: string;
}

const UNKNOWN: Reason = { code: 'UNKNOWN_SERVICE', text: 'the forwarding table has no service for' };
const QUEUE: Reason = { code: 'REQUEST_INVALID', text: 'the dispatcher has a queue for' };
const ELSEWHERE: Reason = { code: 'REQUEST_INVALID', text: 'the forwarding table lists other providers for' };
const PUSHED: Reason = { code: 'REQUEST_INVALID', text: 'the dispatcher takes only HTTP posts ("push") for' };
const USED: Reason = { code: '', text: 'the forwarding table has a service for' };

/** Looks up whether a code belongs to a service or a queue. */
export interface CodeUse {
  readonly table: ForwardingTable;
  isQueue(code: number): boolean;
  /** Whether the code belongs to a source, which the provider does not run. */
  excludes?(provider: Provider, code: number): boolean;
}

interface OfferedList {
  readonly codes: Iterable<number>;
  readonly ranges: Iterable<OfferedRange>;
}

/**
 * Sends a NOTICE about offered codes that will never be requested, so that a wrong code does not fail silently
 * (PROTOCOL.md §18.1). The offers stay registered, because a reload may add the service.
 */
export function noticeUnusedOffers({ session }: Peer, provider: Provider, offer: OfferedList, use: CodeUse): void {
  if (!session.peerHas('notice')) return;
  const found = nothingFound();
  for (const code of offer.codes) found.get(useOf(code, provider, use))!.push({ from: code, to: code });
  for (const range of offer.ranges) found.get(useWithin(range, use))!.push(range);
  found.delete(USED);
  notify(session, found);
}

/** Notifies a provider of offered codes that became used or unused through a reload. */
export function noticeChangedOffers(
  { session }: Peer,
  provider: Provider,
  offer: OfferedList,
  before: CodeUse,
  now: CodeUse,
): void {
  if (!session.peerHas('notice')) return;
  const found = nothingFound();
  for (const code of offer.codes) {
    const reason = useOf(code, provider, now);
    if (reason !== useOf(code, provider, before)) found.get(reason)!.push({ from: code, to: code });
  }
  for (const range of offer.ranges) {
    const reason = useWithin(range, now);
    if (reason !== useWithin(range, before)) found.get(reason)!.push(range);
  }
  if (!session.peerHas('known')) found.delete(USED);
  notify(session, found);
}

function useOf(code: number, provider: Provider, { table, isQueue, excludes }: CodeUse): Reason {
  const { address } = provider;
  if (isQueue(code)) return QUEUE;
  if (excludes?.(provider, code)) return ELSEWHERE;
  const { providers, push } = table.find(code) ?? {};
  if (push) return PUSHED;
  if (providers === undefined) return UNKNOWN;
  const isNamed =
    providers === 'dynamic' ? address === undefined || address === SOURCES_PROVIDER : providers.includes(address!);
  return isNamed ? USED : ELSEWHERE;
}

function useWithin({ from, to }: OfferedRange, { table }: CodeUse): Reason {
  return table.hasWithin(from, to) ? USED : UNKNOWN;
}

/**
 * Returns a map from each reason for notifying a provider to an empty list of code ranges. Notices are sent in the
 * order of the map.
 */
function nothingFound(): Map<Reason, OfferedRange[]> {
  return new Map([UNKNOWN, QUEUE, ELSEWHERE, PUSHED, USED].map((reason) => [reason, []]));
}

function notify(session: Peer['session'], found: ReadonlyMap<Reason, readonly OfferedRange[]>): void {
  for (const [{ code, text }, list] of found) {
    if (list.length === 0) continue;
    const fields = { ranges: list.flatMap(({ from, to }) => [from, to]), code, message: `${text} ${namesOf(list)}` };
    session.send({ type: Type.NOTICE, code: NO_SERVICE }, payload.notice.encode(fields));
  }
}

function namesOf(list: readonly OfferedRange[]): string {
  const names = list.slice(0, MAX_NAMED).map(({ from, to }) => (from === to ? `${from}` : `${from}-${to}`));
  const more = list.length - names.length;
  return names.join(', ') + (more > 0 ? ` and ${more} more` : '');
}
