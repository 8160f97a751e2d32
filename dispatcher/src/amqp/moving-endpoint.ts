import type { NodeServices } from '../cluster/node-services.js';
import type { MovingBroker } from '../cluster/queues/hosted-queues.js';
import type { RemoteApi } from '../http/management-api.js';
import { AmqpGateway } from './gateway.js';
import { type AmqpContext, AmqpService } from './service.js';

/**
 * Time for which a handover waits for silent clients, in ms. Synchronous clients do not read their idle connections, so
 * they never answer `connection.close`, and the whole cluster's deliveries are paused meanwhile.
 */
const SILENT_MS = 250;

/**
 * The AMQP listener of a cluster with replicated queues. Its ports stay open while the broker moves among the nodes: it
 * serves clients itself while this node is the home, and forwards them otherwise.
 */
export class MovingEndpoint implements MovingBroker {
  readonly management: RemoteApi;
  private readonly gateway: AmqpGateway;
  private local: AmqpService | undefined = undefined;
  /** Settles when the local broker has finished starting, and when it has finished stopping. */
  private starting: Promise<unknown> = Promise.resolve();
  private stopping: Promise<void> = Promise.resolve();
  private isWanted = false;
  private closed = false;

  private constructor(
    private readonly subject: AmqpContext,
    nodes: NodeServices,
  ) {
    const home = () => subject.homes.main ?? subject.homes.anyHome!;
    this.gateway = new AmqpGateway(subject, nodes, home, () => this.local?.listener);
    const forwarding = this.gateway.management;
    this.management = {
      logIn: forwarding.logIn,
      answer: (request) => (this.local?.management ?? forwarding).answer(request),
    };
  }

  /** @throws TrunklineError ADDRESS_IN_USE, ADDRESS_INVALID */
  static async open(subject: AmqpContext, nodes: NodeServices): Promise<MovingEndpoint> {
    const endpoint = new MovingEndpoint(subject, nodes);
    await endpoint.gateway.listen();
    return endpoint;
  }

  get addresses(): readonly string[] {
    return this.gateway.addresses;
  }

  reload(): void {
    this.gateway.reload();
  }

  async openLocal(): Promise<void> {
    if (this.closed) return;
    this.isWanted = true;
    this.gateway.disconnectForwarded();
    const opening = AmqpService.open(this.subject, false).then(async (service) => {
      if (this.isWanted) this.local = service;
      else await service.close();
    });
    this.starting = opening.catch(() => undefined);
    await opening;
  }

  closeLocal(): Promise<void> {
    for (const connection of this.local?.listener.connections ?? []) connection.destroy();
    return this.stopLocal();
  }

  private async stopLocal(): Promise<void> {
    const { local } = this;
    this.isWanted = false;
    this.local = undefined;
    if (local !== undefined) this.stopping = local.close();
    await Promise.all([this.starting, this.stopping]);
    this.subject.useBroker(undefined, undefined);
  }

  homeMoved(): void {
    this.gateway.disconnectForwarded();
  }

  drain(): void {
    this.closed = true;
    this.gateway.drain();
    this.local?.drain();
  }

  get isForwarding(): boolean {
    return this.gateway.isForwarding;
  }

  async shutDownLocal(): Promise<void> {
    const listener = this.local?.listener;
    if (listener === undefined) return;
    const limit = setTimeout(() => listener.dropSilent(), SILENT_MS);
    await listener.close();
    clearTimeout(limit);
  }

  async close(): Promise<void> {
    this.closed = true;
    // Keep `local` until the connections have closed, so that losing the queues meanwhile still destroys them.
    await Promise.all([this.gateway.close(), this.local?.listener.close()]);
    await this.stopLocal();
  }
}
