import type { Socket } from 'node:net';
import type { Duplex } from 'node:stream';
import type { Log, SessionContext } from '@trunkline/proto';
import type { BrokerPort, VirtualHostRight } from '../broker/ports.js';

/** A client's socket, or a tunnel from the cluster node that the client is connected to. */
export type ClientSocket = Duplex & Pick<Socket, 'localAddress' | 'localPort'>;

/** An authenticated AMQP user. */
export interface AmqpUser {
  readonly name: string;
  /** Expiry time of the credentials in milliseconds since the Unix epoch, or undefined if they do not expire. */
  readonly expires: number | undefined;
  /**
   * Returns the user's permission check for a virtual host, or undefined if the user has no access to that virtual
   * host.
   */
  rightsIn(vhost: string): ((right: VirtualHostRight, name: string) => boolean) | undefined;
  /** Checks the user against the reloaded configuration. Returns false if the user must authenticate again. */
  review(): boolean;
}

/** Credentials presented by an AMQP client, independent of the SASL mechanism. */
export interface AmqpLogin {
  readonly mechanism: string;
  /** Login name. With EXTERNAL, this is the common name of the client certificate. */
  readonly user: string;
  readonly password: string;
  /** Address of the client, for logging. */
  readonly peer: string;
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
  /** Returns the time in milliseconds since the Unix epoch. */
  date(): number;
  /** Authenticates a client. Resolves with undefined if authentication fails, and never rejects. */
  logIn(login: AmqpLogin): Promise<AmqpUser | undefined>;
}
