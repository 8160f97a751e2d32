import type { Authenticator } from '../../access/authenticator.js';
import type { Caller } from '../../admin/index.js';
import type { Fields, Inputs } from '../../admin/input.js';
import type { Core } from '../../core/core.js';
import type { Configuration } from '../../table/service.js';
import type { Broker } from '../broker/broker.js';
import type { BrokerUser } from '../broker/names.js';
import type { BrokerOperator } from '../broker/operator.js';
import type { VirtualHost } from '../broker/virtual-host.js';
import type { AmqpUser } from '../connection/connection-settings.js';

/** What the remote API is about. */
export interface ManagementSubject {
  readonly authenticator: Authenticator;
  readonly core: Core;
  readonly configuration: Configuration;
  readonly tokens: readonly string[];
  readonly startedAt: number;
}

/** One request of a tool, with what its route asks for. */
export interface ManagementRequest {
  readonly broker: Broker;
  readonly operator: BrokerOperator;
  readonly subject: ManagementSubject;
  /** The parts of the path that are names, in their order. */
  readonly names: readonly string[];
  /** Query and body, as the route describes them. */
  readonly fields: Fields;
  readonly body: string;
  readonly user: AmqpUser;
  readonly caller: Caller;
  /** A virtual host with what the user may do in it. @throws AmqpError */
  enter(vhost: string): { readonly host: VirtualHost; readonly user: BrokerUser };
}

/** Something that can be asked for by one method. Without an answer it is done, and there is nothing to tell. */
export interface ManagementOperation {
  readonly right: 'view' | 'queues' | 'kick';
  readonly inputs?: Inputs;
  run(request: ManagementRequest): ManagementResult | Promise<ManagementResult>;
}

/** What can be asked for at one path, by method. */
export type RouteOperations = Readonly<Record<string, ManagementOperation>>;

/** JSON, or a status with nothing to tell. */
export type ManagementResult = string | object | 201 | 204;

/** A thing that is not there, as tools expect to hear it. */
export class NotFoundError extends Error {}
