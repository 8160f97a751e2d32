import {
  bodyStart,
  defaultSessionLimits,
  knownCode,
  OFFSET,
  payload,
  readU32,
  readU53,
  type Session,
  singleMessage,
  TrunklineError,
  Type,
} from '@trunkline/proto';
import { type NodeNetwork, NodeSession, type NodeSessionEvents, NodeType, unavailableError } from './node-session.js';
import { SendQueue } from './send-queue.js';

/** Maps each kind of RPC call to the code in its message header. */
const callCodes = {
  admin: 1,
  metrics: 2,
  management: 3,
  record: 4,
  transition: 5,
  push: 6,
  rows: 7,
  queueName: 8,
  pushPerUser: 9,
} as const;
export type CallKind = keyof typeof callCodes;
type CallHandler = (request: Uint8Array) => Promise<Uint8Array>;

const encoder = new TextEncoder();
const decoder = new TextDecoder();

/** The failure of a call that the other node has certainly not executed, and that is therefore safe to repeat. */
export class UnreceivedCallError extends TrunklineError {
  constructor(node: string) {
    super('DISCONNECTED', unavailableError(node).message, { retryable: true });
  }
}

/** Request-reply RPC between nodes, both client and server side. Calls to the same node arrive in order. */
export class NodeCalls {
  private readonly called = new Map<string, NodeCallClient>();
  private readonly handlers = new Map<number, CallHandler>();
  private readonly answers = new WeakMap<Session, SendQueue>();
  private readonly lastReceived = new WeakMap<Session, number>();
  private closed = false;

  constructor(private readonly network: NodeNetwork) {}

  /**
   * Calls another node and resolves with the reply. Errors from the remote handler are rethrown.
   * @throws TrunklineError DISCONNECTED if the node is unavailable. The call may still have been executed, unless
   * the error is an `UnreceivedCallError`.
   * @throws TrunklineError MESSAGE_TOO_LARGE if the request or reply exceeds the message size limit.
   */
  async call(node: string, kind: CallKind, request: Uint8Array): Promise<Uint8Array> {
    if (this.closed) throw new UnreceivedCallError(node);
    if (!this.called.has(node)) this.called.set(node, new NodeCallClient(this.network, node));
    return this.called.get(node)!.call(callCodes[kind], request);
  }

  /** Like `call`, but with UTF-8 strings as request and reply. */
  async callWithText(node: string, kind: CallKind, request: string): Promise<string> {
    return decoder.decode(await this.call(node, kind, encoder.encode(request)));
  }

  serve(kind: CallKind, handler: CallHandler): void {
    this.handlers.set(callCodes[kind], handler);
  }

  serveText(kind: CallKind, handler: (request: string) => Promise<string>): void {
    this.serve(kind, async (request) => encoder.encode(await handler(decoder.decode(request))));
  }

  /**
   * Handles an RPC call from another node. The caller's flow-control credit is withheld until the reply is sent, which
   * limits the number of pending calls.
   */
  async receive(session: Session, message: Uint8Array): Promise<void> {
    const sequence = readU53(message, OFFSET.sequence);
    this.lastReceived.set(session, sequence);
    let bytes: Uint8Array;
    try {
      const handler = this.handlers.get(readU32(message, OFFSET.code));
      if (handler === undefined)
        throw new TrunklineError('UNKNOWN_SERVICE', `node ${this.network.self} does not support this call`);
      bytes = singleMessage(
        { type: NodeType.ANSWER, sequence },
        await handler(message.subarray(bodyStart(message, 0))),
      );
      checkLength(bytes, session.peerMaxMessage);
    } catch (error) {
      const known = error instanceof TrunklineError ? error : new TrunklineError('HANDLER_FAILED', String(error));
      const { code, message: text, retryable, position = 0 } = known;
      const refusal = payload.refused.encode({ code, message: text, retryable, position });
      bytes = singleMessage({ type: NodeType.FAILED, sequence }, refusal);
    }
    if (!this.answers.has(session)) this.answers.set(session, new SendQueue());
    this.answers.get(session)!.send(session, { bytes, count: 1, done: () => session.consume(message.length) });
  }

  /** Sends buffered replies after the calling node has granted more credit. */
  wake(session: Session): void {
    this.answers.get(session)?.drain(session);
  }

  /** Ends a caller's session for a shutdown, and tells it which calls have arrived. Does nothing for other sessions. */
  dismiss(session: Session): void {
    if (!session.peerHas('rpc') || session.state !== 'open') return;
    session.send({ type: Type.END, sequence: this.lastReceived.get(session) ?? 0 });
    session.close('SHUTTING_DOWN', '', true);
  }

  close(): void {
    this.closed = true;
    for (const called of this.called.values()) called.close();
  }
}

/** @throws TrunklineError MESSAGE_TOO_LARGE if the message is longer than `max` bytes. */
function checkLength({ length }: Uint8Array, max: number): void {
  if (length > max)
    throw new TrunklineError(
      'MESSAGE_TOO_LARGE',
      `a message of ${length} bytes exceeds the other node's limit of ${max} bytes`,
    );
}

/** RPC client for one other node. Tracks the calls that are awaiting a reply. */
class NodeCallClient implements NodeSessionEvents {
  private readonly link: NodeSession;
  private readonly open = new Map<number, { resolve(answer: Uint8Array): void; reject(error: Error): void }>();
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
    const { link } = this;
    if (!link.expect()) throw new UnreceivedCallError(link.node);
    // Changing the route between calls keeps them in order.
    if (this.open.size === 0) link.followRoute();
    const sequence = ++this.last;
    const bytes = singleMessage({ type: NodeType.CALL, code, sequence }, request);
    checkLength(bytes, link.session?.peerMaxMessage ?? this.network.core.context.limits.maxMessage);
    link.send({ bytes, count: 1, done: this.dequeued.bind(this, sequence) });
    return new Promise((resolve, reject) => this.open.set(sequence, { resolve, reject }));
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
        continue;
      }
      const { code = '', message, retryable = false, position } = session.decode(payload.refused, batch, at) ?? {};
      call?.reject(
        new TrunklineError(knownCode(code, 'REFUSED'), message, { retryable, position: position || undefined }),
      );
    }
    session.consume(end - start);
  }

  onUnavailable(): void {
    const { node } = this.link;
    for (const [sequence, { reject }] of this.open)
      reject(sequence > this.mayHaveArrived ? new UnreceivedCallError(node) : unavailableError(node));
    this.open.clear();
  }

  close(): void {
    this.link.close();
    this.onUnavailable();
  }
}
