import type { Authenticator } from '../access/authenticator.js';
import type { NodeServices } from '../cluster/node-services.js';
import type { Core } from '../core/core.js';
import type { Queues } from '../queues/index.js';
import type { CodeOwners } from '../routing/code-owners.js';
import type { Configuration } from '../routing/configuration.js';
import type { QueueHomes } from '../routing/queue-homes.js';
import { dispatcherVersion } from '../version.js';
import { Broker } from './broker/broker.js';
import { DefinitionsImport } from './broker/definitions/import.js';
import { AmqpDrain } from './broker/drain.js';
import { BrokerOperator } from './broker/operator.js';
import { AmqpError } from './codec/reply.js';
import { AmqpListener } from './connection/listener.js';
import { ForwardedConnections } from './forwarded-connections.js';
import { logIn } from './login.js';
import { countSession, limitLogin } from './login-limits.js';
import { serveManagement } from './management/forwarding.js';
import { ManagementApi } from './management/management.js';

/** Maximum size of a message body in bytes, the same as in RabbitMQ. */
const MAX_MESSAGE = 128 * 1024 * 1024;

/** The dispatcher state and services that the AMQP module uses. */
export interface AmqpContext {
  readonly authenticator: Authenticator;
  readonly configuration: Configuration;
  readonly core: Core;
  readonly queues: Queues;
  readonly owners: CodeOwners;
  readonly homes: QueueHomes;
  readonly nodeServices: NodeServices | undefined;
  readonly startedAt: number;
  /** True while another process has this node's name in the cluster. */
  readonly exclusion?: string | undefined;
  /**
   * Registers the AMQP broker with the dispatcher, so that admin views can inspect it and services can copy their
   * responses to its exchanges.
   */
  useBroker(broker: Broker | undefined, operator: BrokerOperator | undefined): void;
  /** Returns the time in milliseconds since the Unix epoch. */
  date(): number;
}

/** The AMQP broker together with its listeners. */
export class AmqpService {
  private currentDrain: AmqpDrain | undefined = undefined;

  private constructor(
    private readonly subject: AmqpContext,
    readonly broker: Broker,
    readonly listener: AmqpListener,
    /** RabbitMQ's management API, served by the HTTP listener. */
    readonly management: ManagementApi,
    private readonly forwarded: ForwardedConnections,
  ) {}

  /**
   * Starts the broker and its listeners. The store must be open and the configured queues must exist.
   * @param hasPorts False if the caller owns the ports and passes connections to `listener`.
   * @throws TrunklineError ADDRESS_IN_USE, ADDRESS_INVALID
   */
  static async open(subject: AmqpContext, hasPorts = true): Promise<AmqpService> {
    const { configuration, queues, owners, core } = subject;
    const { context, log } = core;
    const { codes, definitions } = configuration.amqp!;
    const date = () => subject.date();
    const isTaken = (code: number) => owners.find(code) !== undefined || subject.homes.has(code);
    const lacksReplicas = configuration.cluster !== undefined && configuration.cluster.homes === undefined;
    const broker = new Broker({ queues, random: context.random, log, date, codes, isTaken, lacksReplicas });
    broker.open();
    if (definitions !== undefined) {
      const { left } = new DefinitionsImport(broker).runSync(definitions);
      await broker.stored().catch((error: unknown) => {
        broker.close();
        throw error;
      });
      for (const text of left)
        log.error({ failure: 'definition', definition: text }, 'definition in the configuration skipped');
    }
    const pace = (items: Iterator<unknown>) => core.background.each(items, () => undefined);
    const operator = new BrokerOperator(broker, dispatcherVersion, pace);
    subject.useBroker(broker, operator);
    const listener = await AmqpListener.listen(hasPorts ? configuration.amqp : undefined, {
      broker,
      context,
      log,
      version: dispatcherVersion,
      maxMessage: MAX_MESSAGE,
      principals: subject.authenticator.principals,
      audit: core.audit,
      countSession: (principal, peer) => countSession(core, principal, peer),
      logIn: async (login) => {
        const user = await limitLogin(core.limits, login, () => logIn(subject.authenticator, login));
        if (subject.exclusion !== undefined) throw new AmqpError('CONNECTION_FORCED', subject.exclusion);
        return user;
      },
    });
    if (hasPorts) log.info({ amqp: listener.addresses }, 'AMQP port open');
    const management = new ManagementApi(broker, operator, subject);
    const forwarded = new ForwardedConnections(listener, queues);
    if (subject.nodeServices !== undefined) {
      subject.nodeServices.tunnels.accept = (tunnel, about) => forwarded.accept(tunnel, about);
      serveManagement(subject.nodeServices.calls, management);
    }
    return new AmqpService(subject, broker, listener, management, forwarded);
  }

  get addresses(): readonly string[] {
    return this.listener.addresses;
  }

  /** Applies the TLS certificate of a reloaded configuration. */
  reload(): void {
    this.listener.ports.renew(this.subject.configuration.amqp!);
  }

  /** Stops delivering from the queues that survive the shutdown. */
  drain(): void {
    this.forwarded.announceShutdown();
    this.currentDrain ??= new AmqpDrain(this.broker.queues, 'broker', this.subject.configuration.drain);
    this.listener.drain(this.currentDrain);
    // A home hands its queues over as soon as the jobs have finished. Any other broker may also wait for calls.
    if (this.subject.configuration.cluster?.homes === undefined) this.currentDrain.postpone();
    else this.currentDrain.windDown();
  }

  postponeWindDown(): void {
    this.currentDrain?.postpone();
  }

  async close(): Promise<void> {
    const { nodeServices } = this.subject;
    if (nodeServices !== undefined) {
      nodeServices.tunnels.accept = undefined;
      serveManagement(nodeServices.calls, undefined);
    }
    await this.listener.close();
    this.forwarded.close();
    this.currentDrain?.close();
    this.broker.close();
  }
}
