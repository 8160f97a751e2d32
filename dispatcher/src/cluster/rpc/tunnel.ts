import { bodyStart, HEADER_BYTES, OFFSET, type Session, singleMessage } from '@trunkline/proto/internal';
import { NodeType } from './node-session.js';
import { SendQueue } from './send-queue.js';

/** Maximum payload of one tunnel message, in bytes. */
const PIECE = 64 * 1024;

export interface TunnelEvents {
  /**
   * Receives tunnel data. Return false to apply backpressure. The sender then sends at most one more receive window of
   * data until `resume` is called.
   */
  onBytes(bytes: Uint8Array): boolean;
  /**
   * Called when the other node is shutting down and requests a graceful close of the connection.
   * @param drains Whether the client may first finish its messages. A second call follows when its time is up.
   */
  onStop(drains: boolean): void;
  /** Called when the tunnel has closed. `isInterrupted` is true if a node has ended it, and not the client. */
  onEnd(isInterrupted: boolean): void;
}

/** The session that is to replace a tunnel's, with what it has received ahead of the old session's last message. */
interface Successor {
  readonly session: Session;
  readonly early: Uint8Array[];
  /** Set if the session has ended, to the argument for `onEnd`. */
  endedAs: boolean | undefined;
}

/**
 * A bidirectional byte stream between two nodes. Each tunnel has a dedicated session and closes with that session. To
 * change the session, each end sends MOVE as its last message in the old one (PROTOCOL.md §23.2).
 */
export class Tunnel {
  events: TunnelEvents | undefined = undefined;
  /** Receives the text that the other node has passed to `sendAccess`. */
  onAccess: (text: string) => void = () => {};
  private readonly waiting = new SendQueue();
  /** Bytes received under backpressure, for which credit has not been returned yet. */
  private owed = 0;

  /** The session from which messages are read. It differs from `session` until the other end has moved too. */
  private source: Session;
  private successor: Successor | undefined = undefined;

  /** @param session The session for sending. */
  constructor(private session: Session) {
    this.source = session;
  }

  /** Instance ID of the node at the other end. */
  get instance(): Uint8Array {
    return this.session.peer.instance;
  }

  /** Copies and sends the bytes. Calls `done` after they have been sent or dropped. */
  write(bytes: Uint8Array, done: () => void): void {
    const { session } = this;
    if (session.state !== 'open' || bytes.length === 0) {
      done();
      return;
    }
    const piece = Math.min(PIECE, session.peerMaxMessage - HEADER_BYTES);
    for (let at = 0; at < bytes.length; at += piece) {
      const message = singleMessage({ type: NodeType.BYTES }, bytes.subarray(at, at + piece));
      this.waiting.send(session, { bytes: message, count: 1, ...(at + piece >= bytes.length && { done }) });
    }
  }

  /** Sends a message about the client's access, in order with the bytes. */
  sendAccess(text: string): void {
    if (this.session.state !== 'open') return;
    const bytes = singleMessage({ type: NodeType.ACCESS }, new TextEncoder().encode(text));
    this.waiting.send(this.session, { bytes, count: 1 });
  }

  /** See `TunnelEvents.onStop`. */
  stop(drains: boolean): void {
    this.session.sendEncoded(singleMessage({ type: NodeType.STOP }, new Uint8Array(drains ? [1] : [])));
  }

  resume(): void {
    this.source.consume(this.owed);
    this.owed = 0;
  }

  close(): void {
    for (const session of [this.source, this.successor?.session]) session?.close();
  }

  // ---- Changing the session ----

  /** Whether a new session can be offered. One that has ended without a message was refused. */
  get mayMove(): boolean {
    const { successor, session, source } = this;
    return (
      session === source &&
      (successor === undefined || (successor.endedAs !== undefined && successor.early.length === 0))
    );
  }

  expect(session: Session): void {
    this.successor = { session, early: [], endedAs: undefined };
  }

  /** Sends everything from now on in the expected session. */
  moveOutput(): void {
    this.session.sendEncoded(singleMessage({ type: NodeType.MOVE }));
    this.session = this.successor!.session;
    this.wake();
  }

  private moveInput(): void {
    const { successor, source } = this;
    if (successor === undefined) {
      this.close();
      return;
    }
    const isLast = this.session !== source;
    if (!isLast) this.moveOutput();
    this.successor = undefined;
    this.source = successor.session;
    this.owed = 0;
    if (isLast) source.close();
    for (const message of successor.early) this.receive(successor.session, message);
    if (successor.endedAs !== undefined) this.ended(successor.session, successor.endedAs);
  }

  // ---- Session events ----

  receive(session: Session, message: Uint8Array): void {
    if (session === this.successor?.session) this.successor.early.push(message);
    else if (message[OFFSET.type] === NodeType.MOVE) this.moveInput();
    else if (message[OFFSET.type] === NodeType.ACCESS) {
      session.consume(message.length);
      this.onAccess(new TextDecoder().decode(message.subarray(bodyStart(message, 0))));
    } else {
      this.owed += message.length;
      if (message[OFFSET.type] === NodeType.STOP) this.events?.onStop(message[bodyStart(message, 0)] === 1);
      else if (this.events?.onBytes(message.subarray(bodyStart(message, 0))) !== false) this.resume();
    }
  }

  wake(): void {
    this.waiting.drain(this.session);
  }

  /** The end of a successor takes effect after the last messages of the old session. */
  ended(session: Session, isInterrupted = false): void {
    if (session === this.successor?.session) this.successor.endedAs = isInterrupted;
    if (session !== this.source) return;
    this.successor?.session.close();
    this.waiting.drop();
    this.events?.onEnd(isInterrupted);
  }
}
