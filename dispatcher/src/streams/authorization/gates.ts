import { decodeParams, keyBytes, TrunklineError } from '@trunkline/proto/internal';
import { NODE } from '../../access/access.js';
import { userOf } from '../../access/user-name.js';
import type { Core } from '../../core/core.js';
import { asDictionary, sameValue } from '../../options/json.js';
import { addUser } from '../../params/per-user.js';
import { keyOf } from '../../params/rule.js';
import type { Peer } from '../../peers/peer.js';
import type { CodeRange } from '../../routing/code-ranges.js';
import { pause, revoke } from '../delivery/announcements.js';
import type { StreamMember } from '../delivery/member.js';
import { checkMemoryFor } from '../memory-shortage.js';
import type { Service } from '../services.js';
import type { Stream } from '../stream.js';
import { Deadlines } from './deadlines.js';
import { decisionOf } from './decision.js';
import { Gate, type GateOwner } from './gate.js';

interface Streams {
  service(code: number): Service | undefined;
  find(code: number, params: string): Stream | undefined;
  open(service: Service, code: number, params: string): Stream;
  streamsOf(code: number): Iterable<Stream>;
  streamsIn(codes: readonly number[], ranges: readonly CodeRange[]): Iterable<Stream>;
}

/** Codes that another node of the cluster protects with an authorizer which this node's file does not give them. */
export interface Dispute extends CodeRange {
  readonly node: string;
}

/** The gates of a dispatcher: one for each user and scope that its own clients have requested. */
export class Gates implements GateOwner {
  readonly all = new Set<Gate>();
  readonly byMember = new WeakMap<StreamMember, Gate>();
  disputes: readonly Dispute[] = [];

  readonly deadlines: Deadlines;

  constructor(
    core: Core,
    private readonly streams: Streams,
  ) {
    this.deadlines = new Deadlines(core, streams);
  }

  /** Returns the gate that a subscription has passed. */
  of(member: StreamMember): Gate | undefined {
    return this.byMember.get(member);
  }

  /**
   * Returns the gate for a client's request to a service with `authorize`, and opens its decision if necessary.
   * @param params The params that identify the requested stream.
   * @throws TrunklineError to refuse the request.
   */
  gateFor(peer: Peer, { definition }: Service, params: string): Gate {
    const { code, scope } = definition.authorize!;
    this.deadlines.enforce();
    const authorizer = this.streams.service(code);
    if (authorizer?.definition.perUser !== true)
      throw new TrunklineError('REFUSED', `service ${definition.name} has no authorizer with the code ${code}`);
    const key = addUser(authorizer.paramsSchema, scopeOf(params, scope), userOf(peer.principal));
    const stream = this.streams.find(code, key);
    if (stream?.state.gate !== undefined) return stream.state.gate;
    // A user who has just been added must not be refused because of an old answer that nobody reads.
    if (stream?.members === 0 && decisionOf(stream) === 'denied') stream.close();
    if (stream?.isClosed === false) return new Gate(this, stream, peer.streams);
    makeRoom(authorizer, code);
    const gate = new Gate(this, this.streams.open(authorizer, code, key), peer.streams);
    if (authorizer.placement?.isHere(code, key) !== false) authorizer.totals.opened++;
    gate.stream.assign();
    return gate;
  }

  /** Returns the gate of a command's callers, who are all the same user. */
  ofCommand({ lanes }: Stream): Gate | undefined {
    const [caller] = lanes.flatMap(({ members }) => members).filter(({ counter }) => counter?.disconnected !== true);
    return caller && this.of(caller);
  }

  /** Returns the error for a code that this node must not serve to its clients. */
  refusalOf(code: number): TrunklineError | undefined {
    if (this.disputes.length === 0) return undefined;
    const node = this.disputes.find(({ from, to }) => code >= from && code <= to)?.node;
    if (node === undefined) return undefined;
    const message = `the option "authorize" of service ${code} differs at node ${node}: retry when all nodes have been reloaded with the same configuration`;
    return new TrunklineError('NOT_PROVIDED', message, { retryable: true });
  }

  setDisputes(disputes: readonly Dispute[]): void {
    if (sameValue(disputes, this.disputes)) return;
    this.disputes = disputes;
    for (const stream of [...this.streams.streamsIn([], disputes)]) {
      const { code, message } = this.refusalOf(stream.code)!;
      for (const member of clientsOf(stream)) revoke(member, { code, message, retryable: true });
    }
  }

  /** Makes the clients of a stream request it again, and discards their backlogs, because other rules now apply. */
  readmit(stream: Stream): void {
    for (const member of clientsOf(stream)) pause(member, 'the authorizer of the service has changed');
  }

  /** Applies a reload or a shutdown to the parked requests. */
  retryParked(): void {
    for (const gate of [...this.all]) gate.retryParked();
  }
}

/** Leaves out the callers of a command, who must learn whether it has run. */
const clientsOf = ({ command, lanes }: Stream): StreamMember[] =>
  command === undefined ? lanes.flatMap(({ members }) => members).filter(({ peer }) => peer.principal !== NODE) : [];

/** @throws TrunklineError PARAMS_INVALID */
function scopeOf(params: string, names: readonly string[]): string {
  const given = names.length === 0 || params === '' ? {} : asDictionary(decodeParams(keyBytes(params)));
  const lacking = names.find((name) => !Object.hasOwn(given, name));
  if (lacking !== undefined)
    throw new TrunklineError('PARAMS_INVALID', `params.${lacking} is required for authorization`);
  return keyOf(Object.fromEntries(names.map((name) => [name, given[name]])));
}

/** @throws TrunklineError LIMIT_EXCEEDED */
function makeRoom(authorizer: Service, code: number): void {
  const { definition, leftovers, core } = authorizer;
  checkMemoryFor(authorizer, code);
  const hasRoom = () => authorizer.streams < definition.limits.maxStreams;
  leftovers.closeStreams(hasRoom);
  if (!hasRoom() || !core.lines.makeRoom())
    throw new TrunklineError('LIMIT_EXCEEDED', `the authorizer ${definition.name} has too many streams`, {
      retryable: true,
    });
}
