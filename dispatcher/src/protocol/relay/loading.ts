// How the completeness of a relayed stream follows the upstream dispatcher (PROTOCOL.md §31). If that dispatcher
// does not retain the state that is needed here, it counts as a provider, whose marker it passes on.
import { LoadPhase, type payload } from '@trunkline/proto/internal';
import { awaitState } from '../../streams/status/state-wait.js';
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
  if (stream.completeness !== undefined) stream.completeness.relaysChanges = accepted.state !== true;
  if (request.takesLoad) followLoad(request, LoadPhase.LOADING);
  else stream.completeness?.begin(upstream);
  // The upstream status says nothing about the copy here, which is outdated until the snapshot has arrived.
  if (request.takesLoad) awaitState(stream, upstream);
}

/** Called when the snapshot has arrived, or after ACCEPTED if there is none. */
export function snapshotLoaded({ upstream, isLoadedBySnapshot }: RelayRequest): void {
  if (isLoadedBySnapshot) streamOf(upstream).completeness?.report(upstream, LoadPhase.COMPLETE);
}

/**
 * Ends the load of a table whose lost rows the upstream dispatcher could not send again. The marker may be lost too, and
 * would not complete the table. Other dispatchers learn that their copy is incomplete only once the load has ended.
 */
export function abandonLoad({ upstream, takesLoad }: RelayRequest): void {
  const { completeness, history, isTable } = streamOf(upstream);
  if (!takesLoad && isTable && history!.isIncomplete && completeness!.awaits(upstream))
    completeness!.report(upstream, LoadPhase.COMPLETE);
}

export function followLoad(request: RelayRequest, phase: number, obstacle = ''): void {
  if (!request.takesLoad || phase === LoadPhase.RETURNED || phase > LoadPhase.ASSUMED) return;
  request.isLoading = phase === LoadPhase.LOADING;
  const { completeness, history } = streamOf(request.upstream);
  // Another snapshot shows which of the rows that an assumed state has left here are gone.
  if (phase === LoadPhase.COMPLETE && request.hasKeptRows && history?.isState) history.needsResync = true;
  request.hasKeptRows &&= phase !== LoadPhase.COMPLETE;
  completeness?.report(request.upstream, phase, obstacle);
}
