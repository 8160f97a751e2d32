import { payload } from '@trunkline/proto/internal';
import type { ResponseSource } from '../retained/response-source.js';
import type { StreamMember } from './member.js';
import type { Resumption } from './resumption.js';

export interface Start extends payload.Start {
  /** Whether the request needs only the latest values. */
  readonly state?: boolean | undefined;
  readonly removals?: boolean | undefined;
}

/** A request that is being accepted. */
export interface Joining {
  readonly member: StreamMember;
  readonly request: number;
  readonly start: Start;
  readonly resumption: Resumption;
  readonly source: ResponseSource | undefined;
  /** Whether the stream has had responses that the subscriber neither has nor receives. */
  readonly isPartial: boolean;
}

/** Whether the request is a client's `request()`. */
export const needsOnlyResult = ({ member: { peer }, request, start }: Joining): boolean =>
  start.from === payload.StartFrom.LIVE && !peer.isDownstream && peer.calls?.has(request) === true;

/**
 * Whether a subscriber returns to another epoch, and knows of no response in either. It then reports no gap itself,
 * although the stream may have had events in its absence, of which nothing remains. A KEPT start asks for none of them.
 */
export const returnsToEmptyStream = ({ member, start, resumption }: Joining): boolean =>
  resumption.kind === 'fresh' &&
  start.from !== payload.StartFrom.KEPT &&
  start.epoch.length > 0 &&
  start.sequence + member.lane.stream.sequence === 0;
