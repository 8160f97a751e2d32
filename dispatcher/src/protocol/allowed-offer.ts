import { NO_SERVICE, payload, Type } from '@trunkline/proto/internal';
import type { Peer } from '../peers/peer.js';
import type { OfferedRange } from '../providers/offers.js';

export interface OfferedCodes {
  readonly codes: readonly number[];
  readonly ranges: readonly OfferedRange[];
}

/**
 * Returns the service codes of an OFFER or WITHDRAW that the provider has permission to serve, and sends a NOTICE about
 * the denied codes. For a static provider, the forwarding table determines the served codes instead.
 */
export function allowedOffer(peer: Peer, offer: OfferedCodes): OfferedCodes {
  const { role } = peer.principal;
  const refused = offer.codes.filter((code) => !role.allows('provide', code)).map((code) => ({ from: code, to: code }));
  const ranges: OfferedRange[] = [];
  for (const range of offer.ranges) {
    const allowed = role.within('provide', range);
    if (allowed.length === 0) refused.push(range);
    else ranges.push(...allowed);
  }
  if (refused.length === 0) return { codes: offer.codes, ranges };
  const { code, message } = peer.forbidden('provide', refused[0]!.from);
  const more = refused.length > 1 ? ` and ${refused.length - 1} more of the offered codes` : '';
  if (peer.session.peerHas('notice')) {
    const fields = { ranges: refused.flatMap(({ from, to }) => [from, to]), code, message: message + more };
    peer.session.send({ type: Type.NOTICE, code: NO_SERVICE }, payload.notice.encode(fields));
  }
  return { codes: offer.codes.filter((each) => role.allows('provide', each)), ranges };
}
