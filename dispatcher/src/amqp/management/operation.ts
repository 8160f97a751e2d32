import type { Authenticator } from '../../access/authenticator.js';
import type { OperatedCluster } from '../../admin/context.js';
import type { Caller } from '../../admin/index.js';
import type { Fields, Inputs } from '../../admin/input.js';
import type { Core } from '../../core/core.js';
import type { Configuration } from '../../routing/configuration.js';
import type { Broker } from '../broker/broker.js';
import type { BrokerUser } from '../broker/names.js';
import type { BrokerOperator } from '../broker/operator.js';
import type { VirtualHost } from '../broker/virtual-host.js';
import type { AmqpUser } from '../connection/connection-settings.js';
import type { BrokerNodes } from './broker-nodes.js';

/** The dispatcher state that the management API uses. */
export interface ManagementContext {
  readonly authenticator: Authenticator;
  readonly cluster?: OperatedCluster | undefined;
  readonly core: Core;
  readonly configuration: Configuration;
  readonly startedAt: number;
}

/** A management API request, as passed to a route's operation. */
export interface ManagementRequest {
  readonly broker: Broker;
  readonly operator: BrokerOperator;
  readonly subject: ManagementContext;
  readonly nodes: BrokerNodes;
  /** The path segments matched by the route's `*` wildcards, in order. */
  readonly names: readonly string[];
  /** Query parameters and body fields, validated against the operation's inputs. */
  readonly fields: Fields;
  readonly body: string;
  /** The `X-Reason` header. */
  readonly reason: string | undefined;
  readonly user: AmqpUser;
  readonly caller: Caller;
  /**
   * Returns a virtual host and the user's permissions in it.
   * @throws NotFoundError, AmqpError
   */
  enter(vhost: string): { readonly host: VirtualHost; readonly user: BrokerUser };
}

/** The handler for one HTTP method of a management API route. */
export interface ManagementOperation {
  readonly right: 'view' | 'queues' | 'kick';
  /** Whether `guest` may run the operation without the admin token. */
  readonly isHealthCheck?: true;
  /** Whether the operation can show, delete or move any message of a queue, which a role with a filter may not do. */
  readonly ignoresFilter?: true;
  /** Whether the operation affects only the queue in its path, so that a role may run it by listing that queue. */
  readonly staysInQueue?: (given: Fields) => boolean;
  readonly inputs?: Inputs;
  run(request: ManagementRequest): ManagementResult | Promise<ManagementResult>;
}

/** The operations of one route, keyed by HTTP method. */
export type RouteOperations = Readonly<Record<string, ManagementOperation>>;

/** Result of an operation: a JSON body as text or object, or the status code of an empty response. */
export type ManagementResult = string | object | 201 | 204;

/** Result of an operation that created a resource at `location`, which is relative to the URL of the request. */
export class Created {
  constructor(readonly location: string) {}
}

/** Error for a missing resource, returned as RabbitMQ's 404 response. */
export class NotFoundError extends Error {}

/** Error for a failed health check, returned as RabbitMQ's 503 response. */
export class HealthCheckError extends Error {
  constructor(readonly body: object) {
    super('the health check failed');
  }
}
