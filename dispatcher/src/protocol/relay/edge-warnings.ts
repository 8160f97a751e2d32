// Warns of the options with which an edge loses something that its upstream dispatcher declares or retains.
import type { Log } from '@trunkline/proto';
import { within } from '../../routing/code-ranges.js';
import { parseProviderName } from '../../routing/relay-name.js';
import type { ServiceDefinition } from '../../routing/service.js';
import { isStateMode, type ServiceFacts, sizeOf } from '../../streams/inheritance.js';
import type { Piece } from './relay-routes.js';
import type { ReportedFacts } from './service-facts.js';

/** Maximum number of services that are named at a time. */
const MAX_WARNINGS = 100;

const MISSED: Readonly<Record<string, string>> = {
  last: 'late subscribers get no current value',
  lastPerKey: 'late subscribers lack rows',
  ring: 'subscribers that join or resume miss responses that are retained there',
};

function keepText(mode: string, size: number): string {
  return size > 0 ? `{"${mode}": ${size}}` : `"${mode}"`;
}

function keepLoss({ keep, inherits }: ServiceDefinition, facts: ServiceFacts): string | undefined {
  if (inherits?.includes('keep')) return undefined;
  const retainsAll =
    facts.keep === 'last' ? keep.mode !== 'none' : keep.mode === facts.keep && sizeOf(keep) >= facts.size;
  const here = `"keep" is ${keepText(keep.mode, sizeOf(keep))} here`;
  if (Object.hasOwn(MISSED, facts.keep) && !retainsAll) return `${here}, so ${MISSED[facts.keep]}: remove it`;
  if (facts.serves === 'events' && isStateMode(keep.mode) && !isStateMode(facts.keep))
    return `${here}, so an old event counts as a current value: remove it`;
  return undefined;
}

/** Returns what each option loses, with its remedy. */
function lossesOf(service: ServiceDefinition, facts: ServiceFacts): string[] {
  const { cache, retry } = service;
  const isEvents = facts.serves === 'events';
  return [
    keepLoss(service, facts),
    isEvents && cache !== undefined && '"cache" replays old events in place of new ones: remove it',
    facts.serves === 'calls' &&
      retry !== undefined &&
      '"retry" can run a failed call again: set it only where the providers connect',
  ].filter((loss) => typeof loss === 'string');
}

export class EdgeWarnings {
  /** The warnings that have been logged and still apply. */
  private logged = new Set<string>();

  constructor(private readonly log: Log) {}

  /** Called after a reload, and when an upstream dispatcher has reported its services. */
  review(pieces: readonly Piece[], reportedBy: ReportedFacts): void {
    const current = new Set<string>();
    let count = 0;
    for (const { service, facts, provider } of relayedServices(pieces, reportedBy)) {
      const losses = lossesOf(service, facts).join('; ');
      const key = JSON.stringify([service.name, facts.name, losses]);
      if (losses === '' || current.has(key)) continue;
      current.add(key);
      if (this.logged.has(key) || ++count > MAX_WARNINGS) continue;
      const { from, to, name: upstreamService } = facts;
      const codes = from === to ? `${from}` : `${from}-${to}`;
      this.log.warn(
        { service: service.name, codes, upstreamService, relay: parseProviderName(provider).address },
        `the options of a relayed service lose something that the upstream dispatcher provides: ${losses}`,
      );
    }
    if (count > MAX_WARNINGS)
      this.log.warn({ services: count - MAX_WARNINGS }, 'the options of further relayed services lose something too');
    this.logged = current;
  }
}

function* relayedServices(pieces: readonly Piece[], reportedBy: ReportedFacts) {
  for (const piece of pieces) {
    const { service } = piece;
    if (service.providers === 'dynamic') continue;
    for (const provider of service.providers)
      for (const facts of within(reportedBy(provider) ?? [], piece)) yield { service, facts, provider };
  }
}
