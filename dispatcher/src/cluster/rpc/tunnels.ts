import { bodyStart, HEADER_BYTES, OFFSET, readU32, type Session, singleMessage } from '@trunkline/proto';
import { type NodeNetwork, NodeSession, NodeType } from './node-session.js';
import { SendQueue } from './send-queue.js';

/** Receive window of the node that opens a tunnel, in bytes. */
const WINDOW = 1024 * 1024;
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

/** A bidirectional byte stream between two nodes. Each tunnel has a dedicated session and closes with that session. */
export class Tunnel {
  events: TunnelEvents | undefined = undefined;
  /** Receives the text that the other node has passed to `sendAccess`. */
  onAccess: (text: string) => void = () => {};
  private readonly waiting = new SendQueue();
  /** Bytes received under backpressure, for which credit has not been returned yet. */
  private owed = 0;

  constructor(private readonly session: Session) {}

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

  /** Sends a message about the client's access, in order with the bytes. Older nodes do not understand it. */
  sendAccess(text: string): void {
    if (this.session.state !== 'open') return;
    const bytes = singleMessage({ type: NodeType.ACCESS }, new TextEncoder().encode(text));
    this.waiting.send(this.session, { bytes, count: 1 });
  }

  /** See `TunnelEvents.onStop`. Older nodes ignore the body, and close the connection at once. */
  stop(drains: boolean): void {
    this.session.sendEncoded(singleMessage({ type: NodeType.STOP }, new Uint8Array(drains ? [1] : [])));
  }

  resume(): void {
    this.session.consume(this.owed);
    this.owed = 0;
  }

  close(): void {
    this.session.close();
  }

  // ---- Session events ----

  receive(message: Uint8Array): void {
    if (message[OFFSET.type] === NodeType.ACCESS) {
      this.session.consume(message.length);
      this.onAccess(new TextDecoder().decode(message.subarray(bodyStart(message, 0))));
      return;
    }
    this.owed += message.length;
    if (message[OFFSET.type] === NodeType.STOP) this.events?.onStop(message[bodyStart(message, 0)] === 1);
    else if (this.events?.onBytes(message.subarray(bodyStart(message, 0))) !== false) this.resume();
  }

  wake(): void {
    this.waiting.drain(this.session);
  }

  ended(isInterrupted = false): void {
    this.waiting.drop();
    this.events?.onEnd(isInterrupted);
  }
}

/** Tunnels AMQP connections from the node that accepted them to the node that runs the broker. */
export class Tunnels {
  /** Accepts a tunnel from another node. `about` describes the client. Undefined if this node runs no AMQP broker. */
  accept: ((tunnel: Tunnel, about: string) => void) | undefined = undefined;
  private readonly accepted = new WeakMap<Session, Tunnel>();

  constructor(private readonly network: NodeNetwork) {}

  /**
   * Opens a tunnel to a node and returns a function that closes the tunnel.
   * @param opened Called once, with undefined if the node is unavailable.
   */
  open(node: string, about: string, opened: (tunnel: Tunnel | undefined) => void): () => void {
    let tunnel: Tunnel | undefined;
    const link: NodeSession = new NodeSession(
      this.network,
      node,
      {
        onOpen: (session) => {
          session.sendEncoded(singleMessage({ type: NodeType.OPEN }, new TextEncoder().encode(about)));
          tunnel = new Tunnel(session);
          opened(tunnel);
        },
        onData: (_, batch, start, end) => {
          for (let at = start; at < end; at += readU32(batch, at))
            tunnel?.receive(batch.subarray(at, at + readU32(batch, at)));
        },
        onCredit: () => tunnel?.wake(),
        onUnavailable: () => {
          link.close();
          if (tunnel === undefined) opened(undefined);
          else tunnel.ended();
        },
      },
      { name: `node ${this.network.self} for an AMQP client`, limits: { receiveWindow: WINDOW } },
    );
    return () => (tunnel ?? link).close();
  }

  /** Handles the tunnel messages from another node. */
  receive(session: Session, message: Uint8Array): void {
    const known = this.accepted.get(session);
    if (known !== undefined) known.receive(message);
    else if (this.accept === undefined || message[OFFSET.type] !== NodeType.OPEN) {
      session.close('UNKNOWN_SERVICE', 'this node does not run the AMQP broker');
    } else {
      const tunnel = new Tunnel(session);
      this.accepted.set(session, tunnel);
      session.consume(message.length);
      this.accept(tunnel, new TextDecoder().decode(message.subarray(bodyStart(message, 0))));
    }
  }

  wake(session: Session): void {
    this.accepted.get(session)?.wake();
  }

  closed(session: Session, isInterrupted: boolean): void {
    this.accepted.get(session)?.ended(isInterrupted);
  }
}
