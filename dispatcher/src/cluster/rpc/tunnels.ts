import { bodyStart, OFFSET, readU32, type Session, singleMessage } from '@trunkline/proto/internal';
import { hex } from '../../core/hex.js';
import { type NodeNetwork, NodeSession, NodeType } from './node-session.js';
import { Tunnel } from './tunnel.js';

/** Receive window of the node that opens a tunnel, in bytes. */
const WINDOW = 1024 * 1024;
/** Interval between attempts to move a tunnel from NATS to the direct address, in ms. */
const MOVE_PAUSE_MS = 30_000;

interface SessionHooks {
  opened(session: Session): Tunnel;
  /** Called once the tunnel takes the session's events, because it may close the session. */
  ready?(tunnel: Tunnel): void;
  /** Called if the session does not open. */
  failed?(): void;
}

/** Tunnels AMQP connections from the node that accepted them to the node that runs the broker. */
export class Tunnels {
  /** Accepts a tunnel from another node. `about` describes the client. Undefined if this node runs no AMQP broker. */
  accept: ((tunnel: Tunnel, about: string) => void) | undefined = undefined;
  /** By the nonce of each of their sessions. */
  private readonly byNonce = new Map<string, Tunnel>();
  private readonly accepted = new WeakMap<Session, Tunnel>();

  constructor(private readonly network: NodeNetwork) {}

  /**
   * Opens a tunnel to a node and returns a function that closes the tunnel.
   * @param opened Called once, with undefined if the node is unavailable.
   */
  open(node: string, about: string, opened: (tunnel: Tunnel | undefined) => void): () => void {
    let tunnel: Tunnel | undefined;
    const link = this.connect(node, {
      opened(session) {
        session.sendEncoded(singleMessage({ type: NodeType.OPEN }, new TextEncoder().encode(about)));
        tunnel = new Tunnel(session);
        return tunnel;
      },
      ready: opened,
      failed: () => opened(undefined),
    });
    return () => (tunnel ?? link).close();
  }

  private connect(node: string, hooks: SessionHooks): NodeSession {
    const { network } = this;
    let open: { readonly session: Session; readonly tunnel: Tunnel } | undefined;
    let moveAt = 0;
    const link: NodeSession = new NodeSession(
      network,
      node,
      {
        onOpen: (session) => {
          open = { session, tunnel: hooks.opened(session) };
          hooks.ready?.(open.tunnel);
        },
        onData: (session, batch, start, end) => {
          for (let at = start; at < end; at += readU32(batch, at))
            open!.tunnel.receive(session, batch.subarray(at, at + readU32(batch, at)));
        },
        onCredit: () => open?.tunnel.wake(),
        onDirectRoute: () => {
          if (network.core.now() < moveAt || network.core.isDraining) return;
          moveAt = network.core.now() + MOVE_PAUSE_MS;
          this.move(node, open!.tunnel, open!.session);
        },
        onUnavailable: () => {
          link.close();
          if (open === undefined) hooks.failed?.();
          else open.tunnel.ended(open.session);
        },
      },
      { name: `node ${network.self} for an AMQP client`, limits: { receiveWindow: WINDOW } },
    );
    return link;
  }

  /** Offers the other node a new session for a tunnel, which continues in the old one unless that node accepts. */
  private move(node: string, tunnel: Tunnel, old: Session): void {
    this.connect(node, {
      opened(session) {
        if (old.state !== 'open' || !tunnel.mayMove) session.close();
        else {
          tunnel.expect(session);
          session.sendEncoded(singleMessage({ type: NodeType.MOVE }, old.nonce));
        }
        return tunnel;
      },
    });
  }

  /** Handles the tunnel messages from another node. */
  receive(session: Session, message: Uint8Array): void {
    const known = this.accepted.get(session);
    if (known !== undefined) {
      known.receive(session, message);
      return;
    }
    const body = message.subarray(bodyStart(message, 0));
    const moving = message[OFFSET.type] === NodeType.MOVE ? this.byNonce.get(hex(body)) : undefined;
    session.consume(message.length);
    if (moving?.mayMove) {
      this.register(session, moving).expect(session);
      moving.moveOutput();
    } else if (this.accept === undefined || message[OFFSET.type] !== NodeType.OPEN)
      session.close('UNKNOWN_SERVICE', 'this node does not run the AMQP broker');
    else this.accept(this.register(session, new Tunnel(session)), new TextDecoder().decode(body));
  }

  private register(session: Session, tunnel: Tunnel): Tunnel {
    this.accepted.set(session, tunnel);
    this.byNonce.set(hex(session.nonce), tunnel);
    return tunnel;
  }

  wake(session: Session): void {
    this.accepted.get(session)?.wake();
  }

  closed(session: Session, isInterrupted: boolean): void {
    const tunnel = this.accepted.get(session);
    if (tunnel === undefined) return;
    this.byNonce.delete(hex(session.nonce));
    tunnel.ended(session, isInterrupted);
  }
}
