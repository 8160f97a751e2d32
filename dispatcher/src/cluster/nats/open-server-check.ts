import type { NatsConnection as NatsClient } from '@nats-io/transport-node';
import { isRemoteServer, usesTls } from '../../routing/nats-servers.js';
import { connectClient } from './client-internals.js';
import type { NatsOptions } from './connection.js';

/**
 * Finds out whether NATS admits anonymous clients, by connecting without credentials. An open server
 * accepts any password, and one that has only a system account claims to require authentication although it does not.
 */
export class OpenServerCheck {
  /** Why this node must not use NATS. Empty unless a server was open at the last attempt. */
  obstacle = '';
  private hasPassed = false;
  private readonly hosts: readonly string[];

  /** @param servers The URLs to check. */
  constructor(
    private readonly options: NatsOptions,
    servers: readonly string[],
  ) {
    this.hosts = servers.map((url) => new URL(url).host);
  }

  /**
   * Tries all servers, and returns whether one has refused and none has admitted the connection.
   * @param timeout Time after which a server counts as unreachable, in ms.
   */
  async run(timeout: number): Promise<boolean> {
    const outcomes = await Promise.all(this.hosts.map((host) => this.attempt(host, timeout)));
    const open = this.hosts.filter((_, index) => outcomes[index] === 'admitted');
    const remedy = 'require a password or client certificates in NATS, or add {"finding":"open-nats"} to "acknowledge"';
    this.obstacle =
      open.length === 0
        ? ''
        : `NATS at ${open.join(', ')} admits clients without credentials, which gives them full access to every node: ${remedy}`;
    this.hasPassed = open.length === 0 && outcomes.includes('refused');
    return this.hasPassed;
  }

  /** Whether the node may use its connection. Repeats the check if no server has answered it so far. */
  async allows(client: NatsClient, timeout: number): Promise<boolean> {
    if (this.hasPassed || (await this.run(timeout))) return true;
    // A handshake that fails for lack of a certificate looks like an outage, so the server's greeting decides.
    const verifiesCertificates = client.info?.tls_required === true && client.info.tls_verify === true;
    this.hasPassed = this.obstacle === '' && (verifiesCertificates || !isRemoteServer(`nats://${client.getServer()}`));
    return this.hasPassed;
  }

  private async attempt(host: string, timeout: number): Promise<'admitted' | 'refused' | 'unknown'> {
    const caFile = this.options.tls?.caFile;
    const tls = usesTls(this.options) && { tls: { ...(caFile && { caFile }) } };
    const options = { servers: [host], name: 'trunkline check', timeout, reconnect: false, ignoreClusterUpdates: true };
    let isRefused = false;
    const client = await connectClient({ ...options, ...tls }, (_, reason) => {
      isRefused ||= /authorization violation/i.test(reason);
    });
    await client?.close();
    return client !== undefined ? 'admitted' : isRefused ? 'refused' : 'unknown';
  }
}
