// A call that is resent after a reconnect rejoins its run, or gets that run's outcome (PROTOCOL.md §32.2).
import { OFFSET, paramsKey, payload, readU32, readU53, type Session } from '@trunkline/proto/internal';
import type { Peer } from '../../peers/peer.js';
import { type Ending, isSuccess } from '../../providers/upstream.js';
import type { ServiceDefinition } from '../../routing/service.js';
import { MAX_KEPT_ANSWER } from '../commands/kept-outcomes.js';
import type { StreamMember } from '../delivery/member.js';
import type { Stream } from '../stream.js';
import { findResult } from './results.js';

/**
 * Maximum number of requests whose resends a run recognizes. The newest count.
 * @limit Callers whose resends one run recognizes | The newest {count} | The resend of another starts a run.
 */
const MAX_REQUESTS = 100_000;

/** Identifies a request across the sessions of its client, relay or node. */
export interface Resendable {
  /** The nonce of the session that first carried it, with one character per byte. */
  readonly origin: string;
  /** A client's request ID, or the ID of the stream of a relay or node. */
  readonly id: number | Uint8Array;
  /** Whether it needs only the last response. */
  readonly isCaller: boolean;
  /** The ID of the session that carries it. */
  readonly session: number;
}

export const idOf = ({ id }: Resendable): number | string => (typeof id === 'number' ? id : paramsKey(id));
const isCaller = (request: Resendable): boolean => request.isCaller;
const nameOf = (request: Resendable): string => `${request.origin}\u0100${idOf(request)}`;

/** Undefined for a subscription, and for a request that cannot be resent, such as that of an HTTP client. */
export function resendableOf(peer: Peer, service: ServiceDefinition, fields: payload.Request): Resendable | undefined {
  const { call, refetch, nextRun, execution, start } = fields;
  const { isDownstream, nonceKey } = peer;
  if (!(call || refetch) || service.push || nonceKey === '') return undefined;
  const id = isDownstream ? fields.stream?.slice() : fields.request;
  if (id === undefined) return undefined;
  const needsOnlyResult = isDownstream ? nextRun || execution !== undefined : start.from === payload.StartFrom.LIVE;
  const origin = fields.origin === undefined ? nonceKey : paramsKey(fields.origin);
  return { origin, id, isCaller: call === true && needsOnlyResult, session: peer.id };
}

/** The requests of a stream that may be resent, and the response that its callers wait for. */
export class Resends {
  /** Most runs have one request, and need neither a map nor its name. */
  private byName: Map<string, Resendable> | undefined = undefined;
  /** Number of requests whose sessions were lost, and that have not been resent. */
  private lost = 0;
  private lostAt = 0;
  private result: Uint8Array | undefined = undefined;

  constructor(private readonly first: Resendable) {}

  static add(stream: Stream, request: Resendable): void {
    const state = stream.ensureState();
    if (state.resends === undefined) state.resends = new Resends(request);
    else state.resends.add(request);
  }

  private get all(): Map<string, Resendable> {
    this.byName ??= new Map([[nameOf(this.first), this.first]]);
    return this.byName;
  }

  private add(request: Resendable): void {
    const { all } = this;
    const name = nameOf(request);
    if (all.has(name)) this.lost = Math.max(0, this.lost - 1);
    else if (all.set(name, request).size > MAX_REQUESTS) all.delete(all.keys().next().value!);
  }

  has(request: Resendable): boolean {
    return this.all.has(nameOf(request));
  }

  left({ peer, requestCount, lane: { stream } }: StreamMember): void {
    if (!peer.isLost || !stream.wasRequested) return;
    this.lost += requestCount;
    this.lostAt = stream.core.roughNow();
  }

  get isExpected(): boolean {
    return this.lost > 0;
  }

  /** Returns for how much longer a lost request may be resent, if it has `limit` ms for that. */
  timeLeft({ core }: Stream, limit: number): number {
    return this.lost === 0 ? 0 : Math.max(0, this.lostAt + limit - core.roughNow());
  }

  received(buffer: Uint8Array, start: number, end: number): void {
    this.result = findResult(buffer, start, end) ?? this.result;
  }

  /** Called when the run has ended. */
  complete(stream: Stream, ending: Ending): void {
    const { service, code, params } = stream;
    if (isSuccess(ending) && (ending.hidden || !this.hasLastResponseOf(stream))) return;
    const requests = this.byName === undefined ? [this.first] : [...this.byName.values()];
    const callers = requests.every(isCaller) ? requests : requests.filter(isCaller);
    const result = isSuccess(ending) ? this.result : undefined;
    const isPartial = result !== undefined && (stream.messagesIn > 1 || stream.continuity.hasJoinedLate);
    service.owner.recentOutcomes.add(callers, { code, params, result, isPartial, ending });
  }

  /** A loss or a new run of the handler after the last response leaves the result unknown. */
  private hasLastResponseOf({ sequence, generation, continuity }: Stream): boolean {
    const { result } = this;
    if (result === undefined || result.length > MAX_KEPT_ANSWER) return false;
    if (readU53(result, OFFSET.sequence) !== sequence || readU32(result, OFFSET.generation) !== generation)
      return false;
    return continuity.runBeganAt < sequence && continuity.unknownGapAt !== sequence;
  }
}

/** Returns the nonce of the session that first carried a forwarded call, unless that is this one (PROTOCOL.md §32.2). */
export function originOf(stream: Stream, { nonce }: Session): Uint8Array | undefined {
  const state = stream.ensureState();
  state.origin ??= nonce;
  return state.origin === nonce ? undefined : state.origin;
}
