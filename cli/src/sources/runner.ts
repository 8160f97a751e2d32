import { isDeepStrictEqual } from 'node:util';
import type { SourceDefinition, SourceServiceDefinition, SourcesDefinition } from '@trunkline/dispatcher';
import { type Log, type payload, TrunklineError } from '@trunkline/proto';
import { createNodeTimers, systemClock } from '@trunkline/proto/node';
import type { Provided, Provider, Subscription } from '@trunkline/publisher';
import { Budget } from './budget.js';
import { CommandSource } from './command-source.js';
import { sendRequest } from './http-request.js';
import { HttpSource } from './http-source.js';
import { Outlet } from './outlet.js';
import { type SourceContext, SourceStatistics, Timeout } from './source.js';
import { WebSocketSource } from './websocket-source.js';

/** Interval between two reports of the figures to the dispatchers, in ms. */
const REPORT_EVERY = 1000;

type SharedSource = HttpSource | WebSocketSource;

/** A service that is being provided. */
interface Served {
  definition: SourceServiceDefinition;
  /** The source of an HTTP or WebSocket service. */
  source: SharedSource | undefined;
  readonly command: CommandSource | undefined;
  /** The streams of an HTTP or WebSocket service, each with the function that detaches it from the source. */
  readonly outlets: Map<Outlet, () => void>;
  readonly provided: Provided;
}

/** Provides the services of a configuration from their sources, and applies changes without ending streams. */
export class SourceRunner {
  private readonly context: SourceContext;
  private sources = new Map<string, SharedSource>();
  private readonly services = new Map<number, Served>();
  private secrets: readonly string[] = [];
  private readonly stoppingCommands = new Set<Promise<void>>();
  private readonly report: Timeout;

  /** @param isRestart Whether an earlier process has just served the sources, and may have spent their budgets. */
  constructor(
    private readonly provider: Provider,
    log: Log,
    private isRestart = false,
  ) {
    const redact = (text: string) => this.secrets.reduce((rest, secret) => rest.replaceAll(secret, '(hidden)'), text);
    this.context = { clock: systemClock, timers: createNodeTimers(), log, redact };
    provider.on('error', ({ code, message }) => log.error({ code, error: redact(message) }, 'provider error'));
    this.report = new Timeout(this.context.timers, () => {
      provider.reportSources(this.figures());
      this.report.start(REPORT_EVERY);
    });
  }

  update({ sources, services, secrets }: SourcesDefinition): void {
    this.secrets = secrets;
    const previous = this.sources;
    this.sources = new Map(
      Object.entries(sources).map(([name, definition]) => [name, this.sourceFor(name, definition, previous.get(name))]),
    );
    this.isRestart = false;
    const wanted = new Map(services.map((service) => [service.code, service]));
    for (const [code, served] of this.services) {
      const definition = wanted.get(code);
      if (definition === undefined || !this.adapt(served, definition)) this.withdraw(served);
    }
    for (const [name, source] of previous) if (this.sources.get(name) !== source) source.close();
    for (const service of services) if (!this.services.has(service.code)) this.provide(service);
    this.report.start(0);
  }

  /** Closes the provider and all sources, and resolves when all commands have exited. */
  async close(): Promise<void> {
    await this.provider.close();
    for (const served of this.services.values()) this.withdraw(served);
    for (const source of this.sources.values()) source.close();
    this.context.timers.close();
    await Promise.all(this.stoppingCommands);
  }

  /** Returns the source for a definition. A changed source inherits the budget, the pauses and the counters. */
  private sourceFor(name: string, definition: SourceDefinition, old: SharedSource | undefined): SharedSource {
    if (old !== undefined && isDeepStrictEqual(old.definition, definition)) return old;
    const { context, isRestart } = this;
    const statistics = old?.parts.statistics ?? new SourceStatistics(name, context);
    if (definition.kind === 'http') {
      const budget = old?.kind === 'http' ? old.parts.budget : new Budget(context.clock, definition.budget, isRestart);
      budget.limit = definition.budget;
      return new HttpSource(definition, { context, statistics, budget, send: sendRequest });
    }
    const notBefore = context.clock.now() + (isRestart ? definition.dialEvery : 0);
    const dialing = old?.kind === 'websocket' ? old.parts.dialing : { notBefore, failures: 0, outage: undefined };
    return new WebSocketSource(definition, { context, statistics, dialing });
  }

  private provide(definition: SourceServiceDefinition): void {
    const command = definition.kind === 'command' ? new CommandSource(definition, this.context) : undefined;
    const served: Served = {
      definition,
      source: definition.kind === 'command' ? undefined : this.sources.get(definition.source),
      command,
      outlets: new Map(),
      provided: this.provider.provide(definition.code, command?.handle ?? ((request) => open(served, request))),
    };
    this.services.set(definition.code, served);
  }

  /** Moves the streams of a service to its new definition. Returns false if the dispatcher must request them again. */
  private adapt(served: Served, definition: SourceServiceDefinition): boolean {
    const source = definition.kind === 'command' ? undefined : this.sources.get(definition.source);
    if (source === served.source && isDeepStrictEqual(served.definition, definition)) return true;
    const previous = served.definition;
    if (definition.kind === 'command' || previous.kind !== definition.kind) return false;
    if (!isDeepStrictEqual(previous.retention, definition.retention)) return false;
    served.definition = definition;
    served.source = source;
    for (const [outlet, leave] of [...served.outlets]) {
      leave();
      try {
        served.outlets.set(outlet, join(served, outlet));
      } catch (error) {
        if (!(error instanceof TrunklineError)) throw error;
        served.outlets.delete(outlet);
        outlet.subscription.end({ code: error.code, message: error.message });
      }
    }
    return true;
  }

  private withdraw({ definition, provided, command }: Served): void {
    this.services.delete(definition.code);
    void provided.withdraw();
    const stopping = command?.close();
    if (stopping === undefined) return;
    this.stoppingCommands.add(stopping);
    void stopping.then(() => this.stoppingCommands.delete(stopping));
  }

  private figures(): payload.SourceFigures[] {
    const counts = new Map([...this.sources.values()].map((source) => [source, { streams: 0, stale: 0 }]));
    const commands: payload.SourceFigures[] = [];
    for (const { definition, source, command, outlets } of this.services.values()) {
      if (command !== undefined) commands.push(command.figures(this.provider.subscriptionsOf(definition.code)));
      const count = source && counts.get(source);
      if (count === undefined) continue;
      count.streams += outlets.size;
      for (const { isStale } of outlets.keys()) if (isStale) count.stale++;
    }
    const shared = [...counts].map(([source, count]) =>
      source.parts.statistics.figures(source.kind, { ...count, ...source.figures() }),
    );
    return [...shared, ...commands];
  }
}

function open(served: Served, subscription: Subscription): () => void {
  const outlet = new Outlet(subscription);
  served.outlets.set(outlet, join(served, outlet));
  outlet.isUsed = true;
  return () => {
    served.outlets.get(outlet)?.();
    served.outlets.delete(outlet);
  };
}

function join({ definition, source }: Served, outlet: Outlet): () => void {
  if (definition.kind === 'http' && source?.kind === 'http') return source.join(definition, outlet);
  if (definition.kind === 'websocket' && source?.kind === 'websocket') return source.join(definition, outlet);
  throw new TrunklineError('STATE_INVALID', `service ${definition.code} has no ${definition.kind} source`);
}
