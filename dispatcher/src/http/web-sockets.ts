import type { IncomingMessage } from 'node:http';
import type { Duplex } from 'node:stream';
import type { LinkEvents, Log } from '@trunkline/proto';
import { acceptUpgrades, refuseUpgrade, type WsAcceptor } from '@trunkline/proto/internal/node';

/** Path of the WebSocket endpoint on the HTTP listener. */
export const WEB_SOCKET_PATH = '/trunkline';

/** HTTP status line and message for a rejected WebSocket upgrade. */
export interface UpgradeRefusal {
  readonly status: string;
  readonly message: string;
}

/**
 * Accepts WebSocket sessions on the HTTP listener, like a `ws://` address in `listen`. The `ws` library is loaded on
 * first use.
 */
export class WebSockets {
  private acceptor: Promise<WsAcceptor> | undefined = undefined;

  constructor(
    private readonly address: string,
    private readonly events: LinkEvents,
    private readonly options: { readonly log: Log; readonly strangerMs?: number },
  ) {}

  async take(request: IncomingMessage, socket: Duplex, head: Buffer, client: string): Promise<void> {
    this.acceptor ??= acceptUpgrades(this.address, this.events, this.options);
    (await this.acceptor).upgrade(request, socket, head, client);
  }

  refuse(socket: Duplex, { status, message }: UpgradeRefusal): void {
    refuseUpgrade(socket, status, message);
  }

  async close(): Promise<void> {
    (await this.acceptor)?.close();
  }
}
