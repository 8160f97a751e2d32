import type { Session } from '@trunkline/proto';
import type { Core } from '../core/core.js';
import type { ProviderView } from '../handlers/handlers.js';
import { Pacer, Prober } from './pacer.js';
import type { Ending, Upstream } from './upstream.js';
import { UpstreamList } from './upstream-list.js';

/** How another dispatcher is asked: as its subscribers ask it. It watches its providers itself. */
export interface RelayPort {
  /** Asks for the stream, unless it is asked for already. */
  request(upstream: Upstream): void;
  /** Answers at once, as the other dispatcher says by itself when its source is silent. */
  probe(upstream: Upstream): void;
  /** The upstream subscription is over. With `cancel` the other dispatcher does not know it yet. */
  closed(upstream: Upstream, cancel: boolean): void;
  /** Why a code cannot come from there. */
  refusalOf(code: number): Ending | undefined;
}

/** A process that answers requests. It is known by its static address, or by the session in which it OFFERed codes. */
export class Provider implements ProviderView {
  /** Set while the provider is connected. */
  session: Session | undefined = undefined;
  readonly upstreams = new UpstreamList();
  readonly pacer: Pacer;
  readonly prober: Prober;
  /** Set if it is another dispatcher. */
  relay: RelayPort | undefined = undefined;
  /** How often the provider connected. */
  starts = 0;
  /** Probes that it was sent, and those that it did not answer in time. */
  probes = 0;
  unansweredProbes = 0;
  /** CANCELs that it was sent, and those that it is known to have read. */
  cancels = 0;
  cancelsRead = 0;

  constructor(
    core: Core,
    readonly id: string,
    readonly label: string,
    /** Set for a static provider. */
    readonly address?: string,
  ) {
    this.pacer = new Pacer(core);
    this.prober = new Prober(core);
  }

  get up(): boolean {
    return this.session !== undefined;
  }

  /** It is silent, so that another one is chosen if there is one. */
  get busy(): boolean {
    return this.session?.busy === true;
  }

  /** Whether it was sent a request that stands, so that it may have sent responses. */
  get isAsked(): boolean {
    for (const { state } of this.upstreams) if (state !== 'queued') return true;
    return false;
  }

  /** Selects the counters of a service that this provider's upstream subscriptions are added to. */
  countsIn<Counts>(totals: { readonly upstreams: Counts; readonly atNodes: Counts }): Counts {
    return totals.upstreams;
  }

  get load(): number {
    return this.upstreams.size;
  }
}
