// Keeps the outcome of a declared call with an execution key, for the resends of its callers (PROTOCOL.md §43.2). It
// belongs to their requests and not to the key, which a program may use again in order to get a new run.
import { keyOf, OFFSET, type payload, readU32, readU53 } from '@trunkline/proto/internal';
import type { Peer } from '../../peers/peer.js';
import { type Ending, isSuccess } from '../../providers/upstream.js';
import { findResult } from '../answers/results.js';
import { CallState } from '../kinds/state.js';
import type { Service } from '../services.js';
import type { Stream } from '../stream.js';
import { MAX_KEPT_ANSWER } from './kept-outcomes.js';
import { hashOfKey, type OutcomeKey } from './key-index.js';

/** Maximum number of requests for which one run's outcome is kept. The newest count. */
const MAX_CALLERS = 100;

/** Identifies a keyed call across the sessions of its client. Undefined if its outcome is not kept. */
export function keyedCallId(
  peer: Peer,
  service: Service,
  code: number,
  fields: payload.Request,
): OutcomeKey | undefined {
  const { session } = peer;
  const { kind, cache } = service.definition;
  const { call, execution, request, origin = session.nonce } = fields;
  if (execution === undefined || !call || kind !== 'call' || cache !== undefined) return undefined;
  if (service.placement !== undefined || peer.isDownstream) return undefined;
  // Only a client with this feature can resend a request, which an HTTP caller cannot.
  if (!session.peerHas('commands')) return undefined;
  const id = `call ${code} ${request} ${keyOf(origin, 0, origin.length)}\u0100${execution}`;
  return { id, hash: hashOfKey(execution) };
}

/** Keeps the outcome of the stream's run for a caller's resends. */
export function keepOutcome(stream: Stream, caller: OutcomeKey): void {
  const state = stream.stateAs(CallState);
  state.keyedCall ??= new KeyedCall();
  state.keyedCall.add(caller);
}

export class KeyedCall {
  private readonly callers: OutcomeKey[] = [];
  /** The last response, unless it is too large. */
  private result: Uint8Array | undefined = undefined;
  private sequence = 0;
  private generation = 0;

  add(key: OutcomeKey): void {
    if (!this.callers.some(({ id }) => id === key.id) && this.callers.push(key) > MAX_CALLERS) this.callers.shift();
  }

  received(buffer: Uint8Array, start: number, end: number): void {
    const result = findResult(buffer, start, end);
    if (result === undefined) return;
    this.result = result.length <= MAX_KEPT_ANSWER ? new Uint8Array(result) : undefined;
    this.sequence = readU53(result, OFFSET.sequence);
    this.generation = readU32(result, OFFSET.generation);
  }

  /** Called when the run has ended. */
  complete(stream: Stream, ending: Ending): void {
    const { service, params } = stream;
    if (isSuccess(ending) && (ending.hidden || !this.hasLastResponseOf(stream))) return;
    const result = isSuccess(ending) ? this.result : undefined;
    for (const key of this.callers)
      service.owner.commands.outcomes.add(service, key, { params, result, ending, receipt: undefined, request: 0 });
  }

  /** A loss or a new run of the handler after the last response leaves the result unknown. */
  private hasLastResponseOf({ sequence, generation, continuity }: Stream): boolean {
    const isLast = this.sequence === sequence && this.generation === generation && continuity.runBeganAt < sequence;
    return this.result !== undefined && isLast && continuity.unknownGapAt !== sequence;
  }
}
