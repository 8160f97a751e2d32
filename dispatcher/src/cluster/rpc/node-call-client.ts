import {
  bodyStart,
  defaultSessionLimits,
  Fifo,
  knownCode,
  OFFSET,
  payload,
  readU32,
  readU53,
  type Session,
  singleMessage,
  TrunklineError,
  Type,
  writeU53,
} from '@trunkline/proto/internal';
import type { LinkSender, Turn } from './link-sender.js';
import { type NodeNetwork, NodeSession, type NodeSessionEvents, NodeType, unavailableError } from './node-session.js';

/** The failure of a call that the other node has certainly not executed, and that is therefore safe to repeat. */
export class UnreceivedCallError extends TrunklineError {
  constructor(node: string) {
    super('DISCONNECTED', unavailableError(node).message, { retryable: true });
  }
}

/** @throws TrunklineError MESSAGE_TOO_LARGE if the message is longer than `max` bytes. */
export function checkLength({ length }: Uint8Array, max: number): void {
  if (length > max)
    throw new TrunklineError(
      'MESSAGE_TOO_LARGE',
      `a message of ${length} bytes exceeds the other node's limit of ${max} bytes`,
    );
}

/** A call that takes its turn on the link. */
export interface BulkCall {
  readonly answer: Promise<Uint8Array>;
  /** Fails the call if it is still waiting for its turn, and returns whether it was. */
  withdraw(): boolean;
}

interface Call {
  resolve(answer: Uint8Array): void;
  reject(error: Error): void;
  turn: Turn | undefined;
}

/** One session for calls to another node, which arrive in the order in which they start. */
export class NodeCallClient implements NodeSessionEvents {
  /** Set once the session has carried a call in turn. */
  onRoundTrip: ((ms: number) => void) | undefined = undefined;
  private readonly link: NodeSession;
  /** The calls that wait for their turn, or for the session to move. */
  private readonly unsent = new Set<Call>();
  /** The calls whose turn has come while the session is about to move. */
  private readonly held = new Fifo<readonly [Call, Uint8Array]>();
  /** The calls that await a reply. */
  private readonly open = new Map<number, Call>();
  private last = 0;
  /** The last call that the other node may have received. */
  private mayHaveArrived = 0;

  constructor(
    private readonly network: NodeNetwork,
    node: string,
  ) {
    const { maxMessage } = defaultSessionLimits;
    this.link = new NodeSession(network, node, this, {
      name: `node ${network.self} calls`,
      callsNode: true,
      limits: { maxMessage },
    });
  }

  call(code: number, request: Uint8Array): Promise<Uint8Array> {
    const bytes = this.encode(code, request);
    return new Promise((resolve, reject) => this.send({ resolve, reject, turn: undefined }, bytes));
  }

  callInTurn(code: number, request: Uint8Array, sender: LinkSender, service: number): BulkCall {
    const bytes = this.encode(code, request);
    this.onRoundTrip ??= sender.noteRoundTrip.bind(sender);
    let call!: Call;
    const answer = new Promise<Uint8Array>((resolve, reject) => {
      call = { resolve, reject, turn: undefined };
    });
    // No closure may refer to the bytes, which the answer would keep in memory.
    const start = this.start.bind(this, call, bytes);
    this.unsent.add(call);
    call.turn = sender.submit({ code: service, bytes: bytes.length, isOrdered: true, start });
    return { answer, withdraw: this.withdraw.bind(this, call) };
  }

  private encode(code: number, request: Uint8Array): Uint8Array {
    const { link } = this;
    if (!link.expect()) throw new UnreceivedCallError(link.node);
    const bytes = singleMessage({ type: NodeType.CALL, code }, request);
    checkLength(bytes, link.session?.peerMaxMessage ?? this.network.core.context.limits.maxMessage);
    return bytes;
  }

  private withdraw(call: Call): boolean {
    if (call.turn!.state !== 'waiting') return false;
    this.unsent.delete(call);
    call.reject(new UnreceivedCallError(this.link.node));
    call.turn!.end();
    return true;
  }

  private start(call: Call, bytes: Uint8Array): void {
    if (!this.unsent.has(call)) return;
    this.held.push([call, bytes]);
    this.sendHeld();
  }

  /** Under constant load, the session is idle only if new calls wait, and only an idle session can leave NATS. */
  private sendHeld(): void {
    const { held } = this;
    while (held.size > 0 && (this.open.size === 0 || !this.link.hasBetterRoute)) {
      const [call, bytes] = held.shift()!;
      this.unsent.delete(call);
      this.send(call, bytes);
    }
  }

  private send(call: Call, bytes: Uint8Array): void {
    // Changing the route between calls keeps them in order.
    if (this.open.size === 0) this.link.followRoute();
    const sequence = ++this.last;
    writeU53(bytes, OFFSET.sequence, sequence);
    this.open.set(sequence, call);
    this.link.send({ bytes, count: 1, done: this.dequeued.bind(this, sequence) });
  }

  private dequeued(sequence: number): void {
    // Without a session, the call was dropped instead of sent.
    if (this.link.session !== undefined) this.mayHaveArrived = sequence;
  }

  onControl(session: Session, type: number, batch: Uint8Array, at: number): void {
    if (type !== Type.END) return;
    this.mayHaveArrived = readU53(batch, at + OFFSET.sequence);
    // A call that was sent before the BYE arrives would make the earlier ones uncertain again.
    session.lost('the node is shutting down');
  }

  onData(session: Session, batch: Uint8Array, start: number, end: number): void {
    for (let at = start; at < end; at += readU32(batch, at)) {
      const sequence = readU53(batch, at + OFFSET.sequence);
      const call = this.open.get(sequence);
      this.open.delete(sequence);
      if (batch[at + OFFSET.type] === NodeType.ANSWER) {
        call?.resolve(batch.subarray(bodyStart(batch, at), at + readU32(batch, at)));
      } else call?.reject(failureOf(session, batch, at));
      call?.turn?.arrived();
    }
    session.consume(end - start);
    this.sendHeld();
  }

  onUnavailable(): void {
    const { node } = this.link;
    const calls = [...this.open.values(), ...this.unsent];
    for (const [sequence, { reject }] of this.open)
      reject(sequence > this.mayHaveArrived ? new UnreceivedCallError(node) : unavailableError(node));
    for (const { reject } of this.unsent) reject(new UnreceivedCallError(node));
    this.open.clear();
    this.unsent.clear();
    this.held.take();
    for (const { turn } of calls) turn?.end();
  }

  close(): void {
    this.link.close();
    this.onUnavailable();
  }
}

function failureOf(session: Session, batch: Uint8Array, at: number): TrunklineError {
  const { code = '', message, retryable = false, position } = session.decode(payload.refused, batch, at) ?? {};
  return new TrunklineError(knownCode(code, 'REFUSED'), message, { retryable, position: position || undefined });
}
