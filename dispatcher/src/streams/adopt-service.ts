import { TrunklineError } from '@trunkline/proto';
import { type Boundary, orMisfit } from '../bodies/boundary.js';
import { reviewStreamSkipping } from './delivery/skipping.js';
import { type Adoption, adoptionOf } from './fate.js';
import { leavePush } from './pushed.js';
import { reportEvictedKeys } from './retained/outdated-keys.js';
import { createHistory, isHistoryOf } from './retained/retention.js';
import type { Service } from './services.js';
import { reportUnknownGap } from './status/continuity.js';
import { reviewFailover } from './status/failover.js';
import { watchOutage } from './status/outage.js';
import { reportRefetch, watchSource } from './status/source-health.js';
import { providerLost, SOURCE_CHANGED, updateStatus } from './status/stream-status.js';
import type { Stream } from './stream.js';

/**
 * Attaches a stream to its service after a reload.
 * @param rehandled The services whose send handler changed.
 */
export function adoptService(
  stream: Stream,
  service: Service,
  adoption: Adoption,
  rehandled: ReadonlySet<Service>,
): void {
  const previous = stream.service;
  stream.service = service;
  if (previous !== service) {
    previous.unserved.delete(stream);
    previous.leftovers.handOver(stream, service.leftovers);
    const source = previous.sources.get(stream);
    previous.sources.delete(stream);
    if (source !== undefined) service.sources.set(stream, source);
    previous.streams--;
    previous.subscribers -= stream.subscribers;
    previous.totals.leave(stream, stream.core.roughNow());
    service.streams++;
    service.subscribers += stream.subscribers;
    service.totals.enter(stream);
    for (const { state, provider } of stream.upstreams) {
      provider.countsIn(previous.totals)[state]--;
      provider.countsIn(service.totals)[state]++;
    }
  }
  const wasTable = stream.isTable;
  adoptCache(stream);
  adoptRetention(stream);
  stream.history?.chargeTo(service.totals);
  if (adoption.hasOtherBody) adoptBody(stream, service.boundary);
  const changed = rehandled.has(service) || rehandled.has(previous) || previous.sendHandler !== service.sendHandler;
  if (service.sendHandler.joins) stream.failover?.close();
  else if (changed) keepOneUpstream(stream);
  const outdated = stream.upstreams.filter((upstream) => adoption.outdated.includes(upstream));
  for (const upstream of outdated) stream.leaveUpstream(upstream, true);
  if (outdated.length > 0) providerLost(stream, 'provider removed from the table', outdated[0]!.provider.label);
  if (stream.isPushed) adoptPushed(stream);
  else if (adoption.mustFetch) {
    fetchState(stream, adoption.hasOtherBody === true);
    // Subscribers may hold keys that the new table lacks, and whose deletion it therefore cannot pass on.
    if (!wasTable && stream.isTable && stream.hasBegun && stream.isAskedForRemovals) reportUnknownGap(stream);
  }
  // The responses that the last provider still had to send are lost.
  if (service.definition.push && outdated.length > 0) reportUnknownGap(stream);
  stream.completeness?.retime();
  stream.completeness?.review();
  if (!stream.served || service.sendHandler.joins) stream.assign();
  else if (!stream.hasLiveUpstream) reviewFailover(stream);
  for (const upstream of stream.upstreams) upstream.retime();
  if (stream.hasLiveUpstream) watchSource(stream);
  updateStatus(stream, SOURCE_CHANGED);
  watchOutage(stream);
  reviewStreamSkipping(stream);
  // Without `serves`, nothing would end a run that has no callers.
  if (stream.linger?.isUnused && !stream.linger.active) stream.onTimer();
}

/** Gives a relayed stream the retention that it inherits, if its upstream dispatcher has reported another one. */
export function adoptFacts(stream: Stream): void {
  const { service, history, definition } = stream;
  if (definition.inherits === undefined || isHistoryOf(history, definition.keep, definition.limits.maxKept)) return;
  adoptService(stream, service, adoptionOf(stream, service.definition), new Set());
}

/** A pushed stream has no state to fetch, unless its service now takes providers. */
function adoptPushed(stream: Stream): void {
  if (stream.service.definition.push) {
    stream.completeness?.settle();
    return;
  }
  leavePush(stream);
  stream.completeness?.invalidate();
  providerLost(stream, 'the service is no longer pushed', '');
}

/** Drops the retained responses of a stream whose code has passed to a different service, and fetches its state. */
export function dropRetained(stream: Stream): void {
  if (stream.history === undefined || !stream.hasBegun) return;
  stream.history.report(stream.core.memory.retained, 0);
  stream.history = undefined;
  adoptService(stream, stream.service, adoptionOf(stream, stream.service.definition), new Set());
  // No tombstones follow for the dropped keys, so the subscribers' tables must start over.
  if (stream.isTable && stream.isAskedForRemovals) reportUnknownGap(stream);
}

/** Removes from the retained responses the fields that a changed body does not declare. */
export function adoptBody(stream: Stream, boundary: Boundary | undefined): void {
  const { history: before, service, core } = stream;
  if (before === undefined || boundary === undefined) return;
  const declared: (Uint8Array | TrunklineError)[] = [];
  let isSame = true;
  before.visit(0, (message) => {
    declared.push(orMisfit(() => boundary.message(message)));
    isSame &&= declared.at(-1) === message;
  });
  if (isSame) return;
  const messages = declared.filter((each): each is Uint8Array => !(each instanceof TrunklineError));
  const isWhole = messages.length === declared.length;
  const history = createHistory(before.keep, before.maxBytes, 0)!;
  before.report(core.memory.retained, 0);
  // A ring cannot have holes, so nothing is retained of responses that include a misfit.
  for (const message of isWhole ? messages : []) history.add(message, 0, message.length, core.memory.retained);
  history.inherit(isWhole ? before : undefined, stream.sequence);
  history.chargeTo(service.totals);
  stream.history = history;
  service.owner.unread.update(stream);
  // A subscriber's filter may have selected rows by a removed field, and no tombstones would follow for them.
  if (stream.isTable && stream.isAskedForRemovals) reportUnknownGap(stream);
}

/** Starts logging the answer if the service has gained the option `cache`. */
function adoptCache(stream: Stream): void {
  if (stream.answerLog !== undefined || stream.service.answers === undefined) return;
  const log = stream.beginAnswer();
  if (stream.hasBegun) log.lose();
}

/** Moves the retained responses to a buffer with the service's current options. */
function adoptRetention(stream: Stream): void {
  const { history: before, sequence, core, service } = stream;
  const { keep, limits } = stream.definition;
  if (isHistoryOf(before, keep, limits.maxKept)) return;
  const isSameMode = before?.keep.mode === keep.mode;
  const history = createHistory(keep, limits.maxKept, 0);
  const { retained } = core.memory;
  // Released first, so that the copy does not count as growth and the original is not shortened meanwhile.
  before?.report(retained, 0);
  if (history !== undefined) {
    let evicted = 0;
    before?.visit(0, (message) => {
      evicted += history.add(message, 0, message.length, retained);
    });
    if (evicted > 0) service.keysForgotten(stream, evicted);
    history.inherit(before, sequence);
  }
  stream.history = history;
  service.owner.unread.update(stream);
  if (history !== undefined && stream.completeness === undefined) beginCompleteness(stream);
  if (!isSameMode) for (const { keys } of stream.allLanes()) keys?.reset();
  // A subscriber's table would no longer learn of the keys that a restarted provider omits.
  if (!isSameMode && before?.keep.mode === 'lastPerKey' && stream.isAskedForRemovals) reportUnknownGap(stream);
}

/** Waits for the state of a running stream that has begun to retain responses. */
function beginCompleteness(stream: Stream): void {
  const completeness = stream.ensureCompleteness();
  for (const upstream of stream.upstreams) {
    if (upstream.state === 'live' || upstream.state === 'stale') completeness.begin(upstream);
  }
}

/** Asks the providers to send their current state again. An upstream dispatcher sends its snapshot instead. */
function fetchState(stream: Stream, isOutdated: boolean): void {
  const history = stream.history!;
  const isDeclared = stream.upstreams.some(({ servedBy }) => servedBy === 'table');
  for (const upstream of stream.upstreams) {
    const { relay } = upstream.provider;
    if (relay === undefined || (stream.isTable && relay.lacksRemovals(upstream))) stream.leaveUpstream(upstream, true);
    else relay.resync(upstream);
  }
  // A new run of the handler is as complete as the first run of a new stream.
  if (stream.served) return;
  stream.completeness!.invalidate();
  // The provider of a declared table answers only once it has its rows.
  if (isDeclared || isOutdated) reportRefetch(stream, 'fetching the state again after a reload');
  reportEvictedKeys(stream);
  history.markComplete(stream.sequence);
}

/**
 * Closes all of a stream's upstream subscriptions except the current one. Used when a reload changes the service's
 * routing policy (send handler) to one that uses a single provider.
 */
function keepOneUpstream(stream: Stream): void {
  const { upstreams } = stream;
  const current = upstreams.find(({ generation }) => generation === stream.generation) ?? upstreams[0];
  for (const upstream of upstreams) if (upstream !== current) stream.leaveUpstream(upstream, true);
}
