// The rules of the service options `serves` and `order`.
import { asDictionary, asList, type Dictionary, own } from '../options/json.js';
import { parseDuration } from '../options/units.js';
import type { JsonDocument } from './document.js';
import type { Path } from './problems.js';

const NEEDS_DEADLINE =
  'a declared call continues without its callers, so it needs a time limit; add "deadline", such as "30s"';

const isPositive = (duration: unknown): boolean => (parseDuration(duration) ?? 0) > 0;

const keepsState = (keep: unknown): boolean =>
  keep === 'last' || keep === 'lastPerKey' || own(asDictionary(keep), 'lastPerKey') !== undefined;

function hasOnlyRelays(providers: unknown): boolean {
  const list = asList(providers);
  return list.length > 0 && list.every((entry) => own(asDictionary(entry), 'kind') === 'dispatcher');
}

/** Returns why a service cannot be declared to serve calls or events, or undefined if it can. */
function conflictOf(options: Dictionary, kind: 'calls' | 'events'): string | undefined {
  if (own(options, 'push') === true) return 'a pushed service has no provider; remove "serves" or "push"';
  if (own(options, 'source') !== undefined)
    return `a source ${kind === 'calls' ? 'has its own timeouts and limits' : 'reports its own gaps'}; remove "serves" or "source"`;
  if (keepsState(own(options, 'keep')))
    return `the service keeps a state, not ${kind}; remove "serves", or set "keep" to "none" or {"ring": N}`;
  if (kind === 'calls') return parseDuration(own(options, 'deadline') ?? '0s') === 0 ? NEEDS_DEADLINE : undefined;
  if (isPositive(own(options, 'cache'))) return 'events cannot be cached; remove "serves", or set "cache" to "0s"';
  return undefined;
}

export function checkServes(document: JsonDocument, at: Path, service: Dictionary, defaults: Dictionary): void {
  const options = { ...defaults, ...service };
  const serves = own(service, 'serves');
  const conflict = conflictOf(options, serves === 'calls' ? serves : 'events');
  const isRelayed = hasOnlyRelays(own(options, 'providers'));
  if (serves !== 'calls' && own(service, 'concurrency') !== undefined) {
    const remedy =
      own(service, 'source') === undefined
        ? 'add "serves": "calls" and "deadline"'
        : 'limit a source in its entry of "sources"';
    document.report([...at, 'concurrency'], `this option limits only declared calls; ${remedy}`);
  }
  if (serves === 'calls' || serves === 'events') {
    if (conflict !== undefined) document.report([...at, 'serves'], conflict);
    else if (isRelayed)
      document.warn(
        [...at, 'serves'],
        'this service has only relays, so set "serves" at the dispatcher to which the providers connect',
      );
    return;
  }
  const isRing = own(asDictionary(own(options, 'keep')), 'ring') !== undefined;
  if (isRing && isPositive(own(options, 'failoverAfter')) && conflict === undefined && !isRelayed)
    document.warn(
      at,
      'a move by "failoverAfter" loses events without a gap; set "serves": "events", unless the next provider sends them again',
    );
}

export function checkOrder(document: JsonDocument, at: Path, service: Dictionary, defaults: Dictionary): void {
  if (own(service, 'order') !== 'arrival') return;
  const path = [...at, 'order'];
  if (own(service, 'push') === true)
    document.report(path, 'a pushed service has no provider; remove "order" or "push"');
  else if (own(service, 'source') !== undefined)
    document.report(
      path,
      'a source schedules the requests of all its services itself; remove "order", or use a provider',
    );
  else if (hasOnlyRelays(own({ ...defaults, ...service }, 'providers')))
    document.warn(
      path,
      'this service has only relays, so set "order" at the dispatcher to which the providers connect',
    );
}
