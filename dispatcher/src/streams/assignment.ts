import type { Provider } from '../providers/provider.js';
import { Upstream } from '../providers/upstream.js';
import { UNMERGEABLE_TABLE } from '../routing/service.js';
import { leavePush } from './pushed.js';
import { mergesRelayedTable } from './status/merged.js';
import { watchOutage } from './status/outage.js';
import type { Stream } from './stream.js';

/**
 * Subscribes at the chosen providers, or marks the stream as waiting for a provider. A new stream whose answer is cached
 * completes and closes instead.
 * @param remote The link to the stream's owner, if that is another cluster node.
 * @param without Providers to use only if no other is available.
 */
export function assignProviders(
  stream: Stream,
  remote: readonly Provider[] | undefined,
  without?: readonly Provider[],
): void {
  // Looking up the owner applies pending changes of the cluster, which can close the stream.
  if (stream.isClosed) return;
  leavePush(stream);
  if (remote !== undefined) stream.source?.cancelRetry();
  else if (stream.source?.isBackingOff || stream.service.answers?.serve(stream)) return;
  const chosen = remote ?? stream.service.choose(stream, without);
  // Until an upstream dispatcher is connected, the inherited kind is unknown.
  if (chosen.length > 0 && mergesRelayedTable(stream)) {
    stream.end({ code: 'OPTION_INVALID', message: UNMERGEABLE_TABLE });
    return;
  }
  for (const provider of chosen) {
    if (stream.upstreamOf(provider) === undefined) stream.addUpstream(new Upstream(stream, provider));
    // A custom send handler may choose several providers.
    if (stream.command !== undefined) break;
  }
  const { unserved, owner } = stream.service;
  const { firstUpstream } = stream;
  if (firstUpstream === undefined) {
    const { size } = unserved;
    if (unserved.add(stream).size > size && stream.status === 'pending') owner.streamWaits(stream);
  } else {
    if (unserved.size > 0) unserved.delete(stream);
    if (stream.hasNotice || firstUpstream.provider.busy) stream.reviewNotice();
  }
  watchOutage(stream);
}
