// What a changed definition means for the running streams of a service.
import { isDeepStrictEqual } from 'node:util';
import { bodyIdOf, TrunklineError } from '@trunkline/proto/internal';
import type { SourceServiceDefinition } from '../definitions.js';
import { selectsItems } from '../kinds/command.js';
import { isUnrepeatable } from './failures.js';
import type { SharedSource } from './kinds.js';
import type { Outlet } from './outlet.js';
import type { Leave } from './source.js';

export const isOnce = (service: SourceServiceDefinition): boolean => 'once' in service && service.once === true;

const sendsValues = (service: SourceServiceDefinition): boolean =>
  service.kind !== 'command' || service.every !== undefined || selectsItems(service);

/** Applies a change of `cache` in place. It affects only how a request ends, and is no reason to interrupt one. */
export function adoptCaching(previous: SourceServiceDefinition, next: SourceServiceDefinition): void {
  if ('isCached' in next) Object.assign(previous, { isCached: next.isCached });
  else Reflect.deleteProperty(previous, 'isCached');
}

/** Whether streams can move to a new definition. Otherwise the dispatcher must request them again. */
export function canMove(previous: SourceServiceDefinition, next: SourceServiceDefinition): boolean {
  // The dispatcher discards what it has retained when these options change.
  if (previous.kind !== next.kind || !isDeepStrictEqual(previous.retention, next.retention)) return false;
  // The offer states the body, and whether the service answers calls.
  if (!isDeepStrictEqual(previous.contractBody, next.contractBody)) return false;
  if (previous.perUser !== next.perUser || isOnce(previous) !== isOnce(next)) return false;
  // The outlet does not know which values a command's plain lines have left behind.
  return sendsValues(previous) && sendsValues(next);
}

/** Whether the stream is a request with `once` that another source cannot repeat or continue. */
export const cannotMove = (service: SourceServiceDefinition, outlet: Outlet): boolean =>
  isUnrepeatable(service) || outlet.isUnrepeatable || (isOnce(service) && outlet.hasDelivered);

export const INTERRUPTED = 'a reload has changed the source of the request';

/** Returns the ID of the body that a service's outlets conform to, or 0. */
export const bodyIdFor = (service: SourceServiceDefinition): number =>
  service.contractBody === undefined ? 0 : bodyIdOf(service.contractBody);

/** Attaches a stream to its new source. Returns undefined if that has ended the stream. */
export function rejoin(source: SharedSource, service: SourceServiceDefinition, outlet: Outlet): Leave | undefined {
  if (cannotMove(service, outlet)) {
    outlet.fail(INTERRUPTED);
    return undefined;
  }
  outlet.wasMoved = true;
  outlet.service = service;
  try {
    return source.join(service, outlet);
  } catch (error) {
    if (!(error instanceof TrunklineError)) throw error;
    const { code, message } = error;
    outlet.subscription.end({ code, message, retryable: code === 'LIMIT_EXCEEDED' });
    return undefined;
  }
}
