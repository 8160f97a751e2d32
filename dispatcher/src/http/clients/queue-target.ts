import { TrunklineError } from '@trunkline/proto';
import type { AdminContext } from '../../admin/context.js';
import { shortened } from '../../params/rule.js';
import type { Peer } from '../../peers/peer.js';
import { type NamedQueue, namedQueue } from '../../queues/named-queue.js';
import type { Configuration } from '../../routing/configuration.js';
import { invalidOption } from './options.js';
import type { Route } from './routes.js';
import { allowsTarget, authorizeTarget, decodeTarget, findTarget, namesOf, resolveTarget } from './targets.js';

/** The queue in the path of a post: a code, a configured name or an AMQP name, in this order. */
export class QueueTarget {
  /** The AMQP name that was resolved, if any. */
  amqpName: string | undefined = undefined;

  constructor(
    private readonly dispatcher: AdminContext,
    private readonly peer: Peer,
    private readonly route: Route,
    /** The part of the post's timeout that lookups have left, in ms. */
    public timeout: number,
  ) {}

  /**
   * Returns the queue's code if the session may publish to it. The result is a promise if the name has to be looked up.
   * @throws TrunklineError FORBIDDEN, UNKNOWN_SERVICE, OPTION_INVALID or DISCONNECTED.
   */
  resolve(): number | Promise<number> {
    const { peer, route } = this;
    const { configuration } = this.dispatcher;
    const name = decodeTarget(route.target);
    const vhost = route.options.text('vhost');
    const configured = () => resolveTarget(configuration, peer, 'publish', route.target);
    if (/^\d+$/.test(name)) {
      if (vhost !== '') throw invalidOption(`vhost applies only to a name, but ${shortened(name)} is a code`);
      return configured();
    }
    if (!isConfigured(configuration, name, vhost)) return this.resolveAmqp(name, vhost || '/');
    if (allowsTarget(peer, 'publish', findTarget(configuration, 'publish', route.target))) return configured();
    // A forbidden name must fail like an unknown one, even while the home node is unavailable.
    return this.lookUp(name, vhost || '/').then(configured);
  }

  private async resolveAmqp(name: string, vhost: string): Promise<number> {
    const found = await this.lookUp(name, vhost);
    authorizeTarget(this.peer, 'publish', name, found?.code);
    if (found === undefined) {
      const problem = `no queue is named ${shortened(name)} in the virtual host ${shortened(vhost)}`;
      const remedy =
        'select another with ?vhost=, or for a queue from trunkline declare, use the code that you gave it';
      throw new TrunklineError('UNKNOWN_SERVICE', `${problem}: ${remedy}`);
    }
    this.amqpName = name;
    if (!found.durable) this.dispatcher.nodeServices?.queues.pinned.add(this.peer);
    return found.code;
  }

  private async lookUp(name: string, vhost: string): Promise<NamedQueue | undefined> {
    const { core, nodeServices, queues } = this.dispatcher;
    if (nodeServices === undefined) return namedQueue(queues, { vhost, name });
    const deadline = core.now() + this.timeout;
    const found = await nodeServices.names.find(this.peer, { vhost, name }, deadline);
    this.timeout = Math.max(0, Math.ceil(deadline - core.now()));
    return found;
  }
}

/** @param vhost Empty if the request names none. A queue without an AMQP name belongs to the default virtual host. */
function isConfigured(configuration: Configuration, name: string, vhost: string): boolean {
  if (!namesOf(configuration).publish.has(name)) return false;
  return vhost === '' || configuration.queues.some((each) => each.name === name && (each.amqp?.vhost ?? '/') === vhost);
}
