// How the completeness of a relayed stream follows the upstream dispatcher (PROTOCOL.md §31). If that dispatcher
// does not retain the state that is needed here, it counts as a provider that is not known to mark its keys.
import { LoadPhase, type payload } from '@trunkline/proto/internal';
import { streamOf } from '../../streams/status/upstream-events.js';
import type { RelayRequest } from './relay-request.js';

/** @param isPartial Whether the upstream stream has had responses that this request does not receive. */
export function beginLoad(request: RelayRequest, accepted: payload.KeyedAccepted, isPartial: boolean): void {
  const { loading, table, resumed } = accepted;
  const { upstream } = request;
  const stream = streamOf(upstream);
  request.takesLoad = loading === true && (table === true || !stream.isTable);
  request.isLoadedBySnapshot =
    !request.takesLoad && (isPartial || (resumed && stream.completeness?.isLoading === false));
  if (request.takesLoad) followLoad(request, LoadPhase.LOADING);
  else stream.completeness?.begin(upstream);
}

/** Called when the snapshot has arrived, or after ACCEPTED if there is none. */
export function snapshotLoaded({ upstream, isLoadedBySnapshot }: RelayRequest): void {
  if (isLoadedBySnapshot) streamOf(upstream).completeness?.report(upstream, LoadPhase.COMPLETE);
}

export function followLoad(request: RelayRequest, phase: number, obstacle = ''): void {
  if (!request.takesLoad || phase === LoadPhase.RETURNED || phase > LoadPhase.ASSUMED) return;
  request.isLoading = phase === LoadPhase.LOADING;
  streamOf(request.upstream).completeness?.report(request.upstream, phase, obstacle);
}
