import type { Core } from '../core/core.js';
import type {
  Handlers,
  ProbeListener,
  ProviderView,
  RequestView,
  ReturnHandler,
  SendHandler,
} from '../handlers/handlers.js';
import { returnHandlers } from '../handlers/return/index.js';
import { sendHandlers } from '../handlers/send/index.js';
import type { Offers } from '../providers/offers.js';
import type { Provider } from '../providers/provider.js';
import type { ServiceDefinition } from '../table/service.js';
import type { Placement } from './placement.js';
import { ServiceTotals } from './service-totals.js';
import type { Stream } from './stream.js';

/** The owner of the services, which is notified of what happens to their streams. */
export interface ServiceOwner {
  /** Set in a cluster. */
  readonly placement: Placement | undefined;
  /** The stream closed. */
  streamClosed(stream: Stream): void;
  /** The stream waits for its first answer, and lost its provider or got one after its subscribers were notified. */
  streamWaits(stream: Stream): void;
  /** Takes responses of a service that is recorded. */
  record(stream: Stream, buffer: Uint8Array, start: number, end: number): void;
}

/** The runtime state of one entry of the forwarding table. */
export class Service {
  sendHandler: SendHandler;
  /** Streams without an upstream, as no provider is up for them. */
  readonly unserved = new Set<Stream>();
  readonly totals = new ServiceTotals();
  streams = 0;
  subscribers = 0;
  /** Name of the provider for which a stream was last told to be stale. */
  silent = '';
  /** Static providers in the order of the configuration. */
  private staticProviders: readonly Provider[] = [];

  constructor(
    readonly core: Core,
    public definition: ServiceDefinition,
    private handlers: Handlers,
    private readonly offers: Offers,
    provider: (address: string) => Provider,
    readonly owner: ServiceOwner,
  ) {
    this.sendHandler = this.findSendHandler();
    this.findProviders(provider);
  }

  /** Applies a changed definition. Streams stay. Returns whether the send handler changed. */
  update(definition: ServiceDefinition, handlers: Handlers, provider: (address: string) => Provider): boolean {
    this.handlers = handlers;
    const changed = definition.sendHandler !== this.definition.sendHandler;
    this.definition = definition;
    if (changed) this.sendHandler = this.findSendHandler();
    this.findProviders(provider);
    return changed;
  }

  private findSendHandler(): SendHandler {
    const name = this.definition.sendHandler;
    return sendHandlers[name]?.() ?? this.handlers.send.get(name)!;
  }

  private findProviders(provider: (address: string) => Provider): void {
    const { providers } = this.definition;
    this.staticProviders = providers === 'dynamic' ? [] : providers.map(provider);
  }

  /** A stream has more keys than it may keep. Late joiners are notified each time, the operator once for the service. */
  keysForgotten({ code }: Stream, count: number): void {
    const { core, definition } = this;
    core.counters.forgottenKeys += count;
    if (this.totals.forgottenKeys === 0) {
      const { keep, limits } = definition;
      const what = { service: code, keep, maxKept: limits.maxKept };
      core.log.warn(what, 'more keys than are kept: late subscribers do not get those that were dropped');
    }
    this.totals.forgottenKeys += count;
  }

  /** Set where its requests have one owner among the nodes of a cluster. */
  get placement(): Placement | undefined {
    return this.definition.upstream === 'each' ? undefined : this.owner.placement;
  }

  returnHandler(name: string): ReturnHandler | undefined {
    return returnHandlers[name] ?? this.handlers.return.get(name);
  }

  get probeListener(): ProbeListener | undefined {
    return this.handlers.probe.get(this.definition.onProbe);
  }

  /** Providers of a code that are up, in order of preference. */
  candidates(code: number, without?: Provider): readonly Provider[] {
    const all = this.definition.providers === 'dynamic' ? this.offers.of(code) : this.staticProviders;
    const [first] = all;
    if (all.length === 1) return first!.up && first !== without ? all : [];
    return all.filter((provider) => provider.up && provider !== without);
  }

  /** Whether the provider may serve the code, whether or not it is up. */
  serves(code: number, provider: Provider): boolean {
    if (this.placement?.isRemote(provider)) return true;
    return this.definition.providers === 'dynamic'
      ? this.offers.has(provider, code)
      : this.staticProviders.includes(provider);
  }

  /** Whether the configuration names the provider for this service. */
  isStaticFor(provider: Provider): boolean {
    return this.staticProviders.includes(provider);
  }

  /** Whether the configuration names providers, and none of them is heard. */
  get isCutOff(): boolean {
    return this.staticProviders.length > 0 && !this.staticProviders.some(({ up, busy }) => up && !busy);
  }

  /** Whether a static provider of the service is silent. */
  get hasBusy(): boolean {
    return this.staticProviders.some(({ busy }) => busy);
  }

  hasOther(stream: Stream, provider: Provider): boolean {
    if (this.placement?.isRemote(provider)) return false;
    return this.candidates(stream.code, provider).some(({ busy }) => !busy);
  }

  /**
   * Chooses the provider(s) for a request. If the send handler fails or returns no valid provider, the first one is
   * chosen.
   */
  choose(request: RequestView, without?: Provider): readonly Provider[] {
    let up = this.candidates(request.code, without);
    if (up.length === 0 && without !== undefined) up = this.candidates(request.code);
    if (up.length > 1 && up.some(({ busy }) => busy)) {
      const ready = up.filter(({ busy }) => !busy);
      if (ready.length > 0) up = ready;
    }
    // the handler is not asked if there is nothing to choose
    if (up.length <= 1) return up;
    const views: readonly ProviderView[] = up;
    const chosen = this.core.guard('send handler', () => this.sendHandler.choose(request, views), views.slice(0, 1));
    const valid = up.filter((provider) => Array.isArray(chosen) && chosen.includes(provider));
    return valid.length > 0 ? valid : up.slice(0, 1);
  }
}
