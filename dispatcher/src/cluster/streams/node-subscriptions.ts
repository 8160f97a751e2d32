import { OFFSET, payload, readU32, readU53, TrunklineError } from '@trunkline/proto/internal';
import type { Snapshot } from '../../peers/outbox/snapshot-source.js';
import type { Peer } from '../../peers/peer.js';
import { type Admission, unknownService } from '../../protocol/admission.js';
import { PLAIN } from '../../streams/delivery/lane.js';
import { reportLateness } from '../../streams/delivery/lateness.js';
import { StreamMember } from '../../streams/delivery/member.js';
import { clustered, NOT_OWNER } from './clustered-stream.js';
import { BLOCKING_LANE } from './node-relay.js';

/** Another node's subscription to a stream that this node owns. */
class NodeMember extends StreamMember {
  /**
   * Does nothing. Deliveries are counted on the node that serves the subscribers, so that cluster-wide totals count
   * nothing twice.
   */
  override countSent(): void {}

  override sendDirect(buffer: Uint8Array, start: number, end: number, count: number): void {
    if (!this.maySkip) this.pace();
    super.sendDirect(buffer, start, end, count);
  }

  override sendSnapshot(snapshot: Snapshot): void {
    this.pace();
    super.sendSnapshot(snapshot);
  }

  /** All streams and calls between two nodes share a session, so no stream may fill it. `LateAnswers` paces the calls. */
  pace(): void {
    const { peer } = this;
    if (peer.calls?.has(this.first)) return;
    peer.watchLink();
    peer.linkPacing?.review(this);
  }

  /** The other node measures only the delay of the link, which pacing keeps short. */
  override dequeued(since?: number): void {
    const { peer } = this;
    const isPaced = peer.outboxOf(this) === peer.linkPacing?.outbox;
    if (this.index >= 0 && (this.maySkip || isPaced || this.newestEntry === undefined)) reportLateness(this, since);
  }
}

/** Paces the streams of a late link that have a backlog but no new responses, such as a large snapshot. */
export function paceBacklog({ outbox, linkPacing, requests }: Peer): void {
  if (!outbox.waiting || linkPacing?.check() !== true) return;
  for (const member of requests.values())
    if (member instanceof NodeMember && member.newestEntry !== undefined) member.pace();
}

/**
 * Admission rules for a REQUEST from another node, which has already applied limits and filters to its clients. This
 * node's configuration must not refuse what the other node allows, because the two differ during a rolling reload.
 */
export const nodeAdmission: Admission = {
  Member: NodeMember,

  // A request without an epoch comes from a queue consumer, which is told the truth.
  unknownService: (code, { start }) =>
    start.epoch.length === 0
      ? unknownService(code)
      : new TrunklineError('NOT_PROVIDED', `the owner node has no service ${code} yet`, { retryable: true }),

  // The forwarding node has already validated the params and filled in their defaults.
  streamParams: (_service, { key }) => key,

  admit(_peer, service, code, fields) {
    const { placement } = service;
    if (fields.userVerified !== service.definition.perUser)
      throw new TrunklineError('NOT_PROVIDED', 'the option "perUser" differs at the owner node', { retryable: true });
    // Otherwise a node with an outdated file would serve the stream without asking the authorizer.
    if (fields.protection !== service.protection)
      throw new TrunklineError('NOT_PROVIDED', 'the option "authorize" differs at the owner node', { retryable: true });
    // A service with `cache` ignores the key.
    const execution = service.definition.cache === undefined ? fields.execution : '';
    if (placement?.servesNodes(code, fields.key, execution) !== true) {
      throw new TrunklineError(NOT_OWNER.code, NOT_OWNER.message, { retryable: true });
    }
    if (!placement.history.isEpochOf({ code, params: fields.key }, fields.start.epoch)) {
      throw new TrunklineError('NOT_PROVIDED', 'the cluster has restarted with a new epoch', { retryable: true });
    }
    return fields.overflow === 'block' ? 'block' : 'dropOldest';
  },

  laneOptions: () => PLAIN,
};

/** Handles SHARE: another node reports how many members of a subscriber group it serves, or how many subscribers block. */
export function receiveShare({ session, requests }: Peer, batch: Uint8Array, at: number): void {
  const { request = 0, lane = '', members = 0, unresponsive = 0 } = session.decode(payload.share, batch, at) ?? {};
  const node = requests.get(request);
  if (!(node instanceof NodeMember)) return;
  if (lane === BLOCKING_LANE) node.peer.outboxOf(node).changePolicy(node, members > 0 ? 'block' : 'dropOldest');
  else clustered(node.lane.stream).shares.count(node, lane, { members, unresponsive });
}

/** Handles POSITION: another node reports the highest sequence number that one of its subscribers has seen. */
export function receivePosition({ requests }: Peer, batch: Uint8Array, at: number): void {
  const node = requests.get(readU32(batch, at + OFFSET.line));
  if (!(node instanceof NodeMember)) return;
  const { stream } = node.lane;
  stream.service.placement?.history.reached(stream, readU53(batch, at + OFFSET.sequence));
}
