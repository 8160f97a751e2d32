import type { Modules } from './modules.js';
import { Drain } from './peers/drain.js';
import { providersOfCalls } from './streams/answers/calls.js';

/** The work that was unfinished when graceful shutdown timed out. */
export interface StopReport {
  readonly sessions: number;
  readonly undeliveredBytes: number;
  /** Number of queue messages that were still in flight. They are redelivered after a restart. */
  readonly unacknowledged: number;
}

/** Finishes the work in progress for up to `drain` ms, and then closes the modules. Never rejects. */
export async function shutDown(modules: Modules): Promise<StopReport> {
  const { core, peers, clustering, sourceRunners, queueMessages, host } = modules;
  // Use `await` only if there are streams to hand over to other nodes, so that a standalone dispatcher starts
  // rejecting new work synchronously.
  const callsUntil = core.now() + modules.configuration.drain;
  const { amqpEndpoint } = modules.daemon;
  core.isDraining = true;
  for (const peer of peers.values()) clustering.wake(peer);
  amqpEndpoint?.drain();
  // Another node starts this node's sources as soon as it has left, and needs their latest state by then.
  const recalling = clustering.router && sourceRunners.recall();
  if (recalling !== undefined) await recalling;
  const leaving = clustering.leave();
  if (leaving !== undefined) await leaving;
  core.stopping = true;
  host.refuseNew();
  // Do not send queued requests to providers any more.
  for (const { provider } of peers.values()) if (provider !== undefined) provider.pacer.paused = true;
  for (const peer of peers.values()) clustering.wake(peer);
  modules.queues.recallPrefetched();
  // The handover in a cluster has already used part of the time for recordings and calls.
  const isRecording = () => core.now() < callsUntil && modules.recorder.isBusy;
  const inFlight = () => queueMessages.inFlightCount > 0 || amqpEndpoint?.isForwarding === true || isRecording();
  const working = () => {
    const providers = providersOfCalls(core.now() < callsUntil ? peers.values() : []);
    return new Set([...providers, ...sourceRunners.unsaved(providers)]);
  };
  const drain = new Drain(core, peers, modules.configuration.drain, inFlight, working);
  modules.drain = drain;
  await drain.done();
  const report = {
    sessions: drain.undelivered.sessions,
    undeliveredBytes: drain.undelivered.bytes,
    unacknowledged: queueMessages.inFlightCount,
  };
  if (amqpEndpoint !== undefined) await amqpEndpoint.close();
  const saving = sourceRunners.recall();
  if (saving !== undefined) await saving;
  await modules.queues.committer.settled();
  host.close();
  modules.statics.close();
  sourceRunners.close();
  modules.peerTable.former.close();
  core.bulkTasks.runUntil(() => false);
  // Close the remaining streams explicitly. A stream that is kept open without subscribers does not close with any
  // session.
  modules.recorder.close();
  modules.admin.close();
  modules.registry.close();
  await clustering.close();
  await modules.closeListeners();
  await modules.queues.close();
  modules.recorder.logLosses();
  core.memory.close();
  return report;
}
