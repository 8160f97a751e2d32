import { HEADER_BYTES, OFFSET, TrunklineError, writeU53 } from '@trunkline/proto/internal';
import type { Core } from '../core/core.js';
import type { Peer } from '../peers/peer.js';
import type { Registry } from '../streams/registry.js';
import type { Service } from '../streams/services.js';
import { pushParamsOf, unknownService } from './admission.js';
import { declaredEvent, notForwarded, notPushed, type PushedEvent } from './pushes.js';

/** Upper bound of what a call to another cluster node adds to an event and its params, in bytes. */
const CALL_OVERHEAD = HEADER_BYTES + 8;
/** Maximum size of the events that are delivered in one turn, or sent to another node in one call, in bytes. */
const SLICE_BYTES = 64 * 1024;

export const sizeOf = ({ params, message }: PushedEvent): number => params.length + message.length + CALL_OVERHEAD;

/** Returns how many events from `start` on form one slice, which is at least one. */
export function sliceLength({ context }: Core, events: readonly PushedEvent[], start: number): number {
  let room = Math.min(SLICE_BYTES, context.limits.maxMessage) - sizeOf(events[start]!);
  let end = start + 1;
  while (end < events.length && sizeOf(events[end]!) <= room) room -= sizeOf(events[end++]!);
  return end - start;
}

/** The service to which one user pushes. It checks each event, whether that comes from a post or from a session. */
export class PushTarget {
  readonly service: Service;
  private readonly perUser: true | undefined = undefined;
  private hasCheckedClaims = false;

  /**
   * @param code A code for which the user has the permission `provide`.
   * @throws TrunklineError UNKNOWN_SERVICE or REQUEST_INVALID
   */
  constructor(
    registry: Registry,
    private readonly user: Pick<Peer, 'core' | 'principal' | 'subject'>,
    readonly code: number,
  ) {
    const service = registry.service(code);
    if (service === undefined) throw unknownService(code);
    if (!service.definition.push) throw service.isRelayed ? notForwarded(code) : notPushed(code);
    this.service = service;
    this.perUser = service.definition.perUser;
  }

  /** Returns the params that identify an event's stream. @throws TrunklineError LIMIT_EXCEEDED or PARAMS_INVALID */
  streamParams(given: string): string {
    return pushParamsOf(this.service, given);
  }

  /** @throws TrunklineError FORBIDDEN */
  authorize(params: string): void {
    const { code, user } = this;
    const isAllowed = user.principal.role.allowsPush(code, params);
    if (!isAllowed || !this.hasCheckedClaims) user.core.claimWarnings.check(user.principal, { code, params });
    this.hasCheckedClaims = true;
    if (isAllowed) return;
    user.core.audit.note(user.subject, 'provide', `${code}`, 'FORBIDDEN');
    throw user.principal.role.refusal(`may not post to ${code} with these params`);
  }

  /**
   * @param bodyId The ID of the body to which the sender conforms, or 0.
   * @throws TrunklineError BODY_INVALID or MESSAGE_TOO_LARGE
   */
  event(params: string, message: Uint8Array, bodyId = 0): PushedEvent {
    if (bodyId !== 0) writeU53(message, OFFSET.sequence, bodyId);
    const event = { params, message: declaredEvent(this.service, message), perUser: this.perUser };
    const { maxMessage } = this.user.core.context.limits;
    if (sizeOf(event) <= maxMessage) return event;
    const problem = `the event and its params take ${sizeOf(event)} bytes, but session.maxMessage is ${maxMessage}`;
    throw new TrunklineError('MESSAGE_TOO_LARGE', problem);
  }
}
