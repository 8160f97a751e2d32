import { bodyStart, HEADER_BYTES, OFFSET, readU32, type Session, singleMessage } from '@trunkline/proto';
import { type NodeDialling, NodeSession, NodeType } from './node-session.js';
import { SendQueue } from './send-queue.js';

/** What may be under way to the end that dialled, bytes. */
const WINDOW = 1024 * 1024;
/** What is written goes in messages of at most so many bytes. */
const PIECE = 64 * 1024;

export interface TunnelEvents {
  /** Returns whether more is wanted; otherwise no more than a window comes until `resume`. */
  onBytes(bytes: Uint8Array): boolean;
  /** The other node stops, and wants the connection ended in good order. */
  onStop(): void;
  /** Nothing more comes or goes. */
  onEnd(): void;
}

/** The bytes of one connection between two nodes, in both directions. It has a session of its own, and ends with it. */
export class Tunnel {
  events: TunnelEvents | undefined = undefined;
  private readonly waiting = new SendQueue();
  /** Bytes that came while no more were wanted. */
  private owed = 0;

  constructor(private readonly session: Session) {}

  /** The bytes are copied. @param done called when they have left, or never will */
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

  stop(): void {
    this.session.sendEncoded(singleMessage({ type: NodeType.STOP }));
  }

  resume(): void {
    this.session.consume(this.owed);
    this.owed = 0;
  }

  close(): void {
    this.session.close();
  }

  // ---- from its session ----

  receive(message: Uint8Array): void {
    this.owed += message.length;
    if (message[OFFSET.type] === NodeType.STOP) this.events?.onStop();
    else if (this.events?.onBytes(message.subarray(bodyStart(message, 0))) !== false) this.resume();
  }

  wake(): void {
    this.waiting.drain(this.session);
  }

  ended(): void {
    this.waiting.drop();
    this.events?.onEnd();
  }
}

/** Connections of AMQP clients that come in at one node and are served at another one. */
export class Tunnels {
  /** Takes those of other nodes, with what they say of the client. Undefined: there is no broker here. */
  accept: ((tunnel: Tunnel, about: string) => void) | undefined = undefined;
  private readonly accepted = new WeakMap<Session, Tunnel>();

  constructor(private readonly dialling: NodeDialling) {}

  /** @param opened called once; without a tunnel if the node is away @returns gives it up */
  open(node: string, about: string, opened: (tunnel: Tunnel | undefined) => void): () => void {
    let tunnel: Tunnel | undefined;
    const link: NodeSession = new NodeSession(
      this.dialling,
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
        onAway: () => {
          link.close();
          if (tunnel === undefined) opened(undefined);
          else tunnel.ended();
        },
      },
      { name: `node ${this.dialling.self} for an AMQP client`, limits: { receiveWindow: WINDOW } },
    );
    return () => (tunnel ?? link).close();
  }

  /** Handles OPEN, BYTES and STOP of another node. */
  receive(session: Session, message: Uint8Array): void {
    const known = this.accepted.get(session);
    if (known !== undefined) known.receive(message);
    else if (this.accept === undefined || message[OFFSET.type] !== NodeType.OPEN) {
      session.close('UNKNOWN_SERVICE', 'there is no broker for AMQP clients');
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

  closed(session: Session): void {
    this.accepted.get(session)?.ended();
  }
}
