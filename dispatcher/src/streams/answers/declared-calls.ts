// The service option `"serves": "calls"`: a request has one run, which continues without callers until it ends or its
// deadline passes. A run is never started or repeated without callers.
import type { Peer } from '../../peers/peer.js';
import type { Provider } from '../../providers/provider.js';
import type { StreamMember } from '../delivery/member.js';
import type { Stream } from '../stream.js';
import { hasDeclaredRun, isAbandoned } from './call-rules.js';

/** Called when the last caller has left. */
export function abandon(stream: Stream, last: StreamMember): void {
  if (!hasDeclaredRun(stream)) {
    stream.close();
    return;
  }
  for (const upstream of stream.upstreams) upstream.share.waiting.abandoned(upstream, stream.core.roughNow());
  stream.ensureLinger().keep(last);
}

/** Closes the stream of an abandoned call whose run is over. Returns whether it has done so. */
export function closeAbandoned(stream: Stream): boolean {
  if (!isAbandoned(stream) || hasDeclaredRun(stream)) return false;
  stream.linger!.reclaim();
  return true;
}

/** Returns the providers that are running a declared call, with or without callers. */
export function providersOfRuns(peers: Iterable<Peer>): Provider[] {
  return [...peers].flatMap(({ provider }) => (provider?.pacer.declaredRuns ? [provider] : []));
}
