import {
  bodyStart,
  OFFSET,
  payload,
  readU32,
  readU53,
  type Session,
  singleMessage,
  TrunklineError,
  Type,
} from '@trunkline/proto/internal';
import type { LinkSenders } from './link-senders.js';
import { type BulkCall, checkLength, NodeCallClient, UnreceivedCallError } from './node-call-client.js';
import { type NodeNetwork, NodeType } from './node-session.js';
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
  outcome: 10,
} as const;
export type CallKind = keyof typeof callCodes;
/** The kinds of call with bulk data, and their sessions. All others share one, where they never wait behind these. */
const bulkSessions: Partial<Record<CallKind, string>> = {
  record: 'records',
  rows: 'records',
  push: 'pushes',
  pushPerUser: 'pushes',
  outcome: 'outcomes',
};
type CallHandler = (request: Uint8Array) => Promise<Uint8Array>;

const encoder = new TextEncoder();
const decoder = new TextDecoder();

/** Request-reply RPC between nodes, both client and server side. Calls of one kind to the same node arrive in order. */
export class NodeCalls {
  private readonly called = new Map<string, NodeCallClient>();
  private readonly handlers = new Map<number, CallHandler>();
  private readonly answers = new WeakMap<Session, SendQueue>();
  private readonly lastReceived = new WeakMap<Session, number>();
  private closed = false;

  constructor(
    private readonly network: NodeNetwork,
    private readonly senders: LinkSenders,
  ) {}

  /**
   * Calls another node and resolves with the reply. Errors from the remote handler are rethrown.
   * @throws TrunklineError DISCONNECTED if the node is unavailable. The call may still have been executed, unless
   * the error is an `UnreceivedCallError`.
   * @throws TrunklineError MESSAGE_TOO_LARGE if the request or reply exceeds the message size limit.
   */
  async call(node: string, kind: CallKind, request: Uint8Array): Promise<Uint8Array> {
    return this.clientFor(node, kind).call(callCodes[kind], request);
  }

  /** Like `call`, but waits for the turn of a service on the link, and throws at once if the call cannot be made. */
  callInTurn(node: string, kind: CallKind, request: Uint8Array, service: number): BulkCall {
    return this.clientFor(node, kind).callInTurn(callCodes[kind], request, this.senders.of(node), service);
  }

  private clientFor(node: string, kind: CallKind): NodeCallClient {
    if (this.closed) throw new UnreceivedCallError(node);
    const key = `${bulkSessions[kind] ?? 'control'} ${node}`;
    if (!this.called.has(key)) this.called.set(key, new NodeCallClient(this.network, node));
    return this.called.get(key)!;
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
