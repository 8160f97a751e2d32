// The runs of declared calls, which continue without callers.
import type { Peer } from '../../peers/peer.js';
import type { Provider } from '../../providers/provider.js';
import type { Stream } from '../stream.js';
import { hasDeclaredRun, isAbandoned } from './call-rules.js';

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
