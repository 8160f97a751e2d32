import { TrunklineError } from '@trunkline/proto';
import { sleep, withDeadline } from '../../core/waiting.js';
import type { Peer } from '../../peers/peer.js';
import type { QueueName, Queues } from '../../queues/index.js';
import { type NamedQueue, namedQueue } from '../../queues/named-queue.js';
import type { QueueHomes } from '../../routing/queue-homes.js';
import type { NodeCalls } from '../rpc/node-calls.js';
import { type NodeNetwork, unavailableError } from '../rpc/node-session.js';
import type { Handovers } from './proxy.js';

const RETRY_MS = 100;
/** Time for which a failed lookup is retried, in ms. The announcement of a handover can arrive after its effects. */
const GRACE_MS = 1000;

interface Parts {
  readonly network: NodeNetwork;
  readonly calls: NodeCalls;
  readonly handovers: Handovers;
  homes(): QueueHomes;
  local(): Queues;
}

/** Resolves AMQP names at the node that runs the broker. Nothing is cached, because a name can get another code. */
export class QueueNames {
  constructor(private readonly parts: Parts) {
    parts.calls.serveText('queueName', async (request) => {
      const { main } = parts.homes();
      if (main !== undefined) throw unavailableError(main);
      return JSON.stringify(namedQueue(parts.local(), JSON.parse(request) as QueueName) ?? null);
    });
  }

  /**
   * Waits for the end of a planned handover, as a post to a code does.
   * @throws TrunklineError DISCONNECTED if the home is unavailable, or has not answered by the deadline.
   */
  async find({ session, core }: Peer, name: QueueName, deadline: number): Promise<NamedQueue | undefined> {
    const { handovers, homes } = this.parts;
    for (let retryUntil: number | undefined; ; await sleep(core.context.timers, RETRY_MS)) {
      try {
        return await this.ask(name, deadline);
      } catch (error) {
        if (!(error instanceof TrunklineError)) throw error;
        if (!error.retryable || core.isDraining || session.state !== 'open') throw error;
        if (retryUntil === undefined || handovers.isPlanned(homes().assigned()!)) retryUntil = core.now() + GRACE_MS;
        if (core.now() + RETRY_MS >= Math.min(retryUntil, deadline)) throw error;
      }
    }
  }

  private async ask(name: QueueName, deadline: number): Promise<NamedQueue | undefined> {
    const { network, calls, homes, local } = this.parts;
    const { main, anyHome } = homes();
    if (main === undefined) return namedQueue(local(), name);
    if (main === anyHome) throw unavailableError(main);
    const { timers, clock } = network.core.context;
    const call = () => calls.callWithText(main, 'queueName', JSON.stringify(name));
    const answer = await withDeadline(timers, Math.max(0, deadline - clock.now()), call, () => unavailableError(main));
    if (homes().main !== main) throw unavailableError(main);
    const found = JSON.parse(answer) as NamedQueue | null;
    // A former home still serves the queues that it has to drain, and their codes hide those of the home.
    return found === null || local().find(found.code) !== undefined ? namedQueue(local(), name) : found;
  }
}
