import type { Socket } from 'node:net';
import type { Duplex } from 'node:stream';
import type { Log, SessionContext } from '@trunkline/proto';
import type { BrokerPort, VirtualHostRight } from '../broker/ports.js';

/** The socket of a client, or a tunnel from the node that has it. */
export type ClientSocket = Duplex & Pick<Socket, 'localAddress' | 'localPort'>;

/** Somebody who was let in. */
export interface AmqpUser {
  readonly name: string;
  /** Milliseconds since 1970; undefined: what he showed has no end. */
  readonly expires: number | undefined;
  /** What he may do in a virtual host: undefined where he may not enter it. */
  rightsIn(vhost: string): ((right: VirtualHostRight, name: string) => boolean) | undefined;
  /** Looks again after a reload. False: he has to show himself again. */
  review(): boolean;
}

/** What a client shows, whichever way it says it. */
export interface AmqpLogin {
  readonly mechanism: string;
  /** With EXTERNAL the name in the client's certificate. */
  readonly user: string;
  readonly password: string;
  /** For people: the address that it comes from. */
  readonly peer: string;
}

/** What all connections of a listener share. */
export interface AmqpSettings {
  readonly broker: BrokerPort;
  readonly context: SessionContext;
  readonly log: Log;
  /** Version of the dispatcher. */
  readonly version: string;
  /** Longest message that is taken, bytes. */
  readonly maxMessage: number;
  /** Milliseconds since 1970. */
  date(): number;
  /** Undefined: he is not let in. It never rejects. */
  logIn(login: AmqpLogin): Promise<AmqpUser | undefined>;
}
