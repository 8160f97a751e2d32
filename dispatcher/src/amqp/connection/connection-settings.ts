import type { Socket } from 'node:net';
import type { Duplex } from 'node:stream';
import type { Log, SessionContext } from '@trunkline/proto/internal';
import type { Principal } from '../../access/access.js';
import type { AuditTrail, Revocation } from '../../access/audit.js';
import type { LivePrincipals } from '../../access/live-principals.js';
import type { BrokerPort } from '../broker/ports.js';

/** A client's socket, or a tunnel from the cluster node that the client is connected to. */
export type ClientSocket = Duplex &
  Pick<Socket, 'localAddress' | 'localPort'> & {
    readonly entry?: EntryNode;
    /** Whether a tunnel has closed, even if some of its data is still unread. */
    readonly hasEnded?: boolean;
  };

/** The cluster node that accepted a tunneled connection. Its access rules apply in addition to the local ones. */
export interface EntryNode {
  readonly role: Principal['role'];
  /** Resolves with whether the node accepts the login. `holder` is then notified of later changes. */
  logIn(
    login: AmqpLogin,
    holder: { permissionsChanged(): void; accessRevoked(revocation: Revocation): void },
  ): Promise<boolean>;
}

/** An authenticated AMQP user. */
export interface AmqpUser {
  /** The authenticated name. For a JWT, this is the subject, whatever user name the client gave. */
  readonly name: string;
  readonly principal: Principal;
}

/** Credentials presented by an AMQP client, independent of the SASL mechanism. */
export interface AmqpLogin {
  readonly mechanism: string;
  /** Login name. With EXTERNAL, this is the common name of the client certificate. */
  readonly user: string;
  readonly password: string;
  /** Address of the client, with its port if the client is an AMQP connection. */
  readonly peer: string;
  /** The client's IP address. Defaults to `peer` without its port. */
  readonly address?: string;
}

/** Settings and services shared by all connections of an AMQP listener. */
export interface AmqpSettings {
  readonly broker: BrokerPort;
  readonly context: SessionContext;
  readonly log: Log;
  /** Version of the dispatcher. */
  readonly version: string;
  /** Maximum size of a message body, in bytes. */
  readonly maxMessage: number;
  readonly principals: LivePrincipals;
  readonly audit: AuditTrail;
  /**
   * Authenticates a client. Resolves with undefined if authentication fails.
   * @throws AmqpError if a rate limit is exceeded.
   */
  logIn(login: AmqpLogin): Promise<AmqpUser | undefined>;
  /**
   * Counts a connection as a session of its user, until the returned function is called.
   * @throws AmqpError if the user's role allows no further session.
   */
  countSession?(principal: Principal, peer: string): () => void;
}
