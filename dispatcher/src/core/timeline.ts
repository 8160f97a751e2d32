/** Severities of problems and events, most severe first. */
export const severities = ['critical', 'warning', 'info'] as const;
export type Severity = (typeof severities)[number];

/**
 * Number of recent events, and of ended problems, that are kept of each severity, so that routine cannot push out an
 * incident.
 * @limit Timeline events | {count} per severity | The oldest is dropped.
 */
const MAX_EVENTS = 200;
/** Time within which a repeated event is counted instead of listed again, in milliseconds. */
const MERGE_WINDOW = 60_000;
const MAX_TEXT = 500;

interface ServiceCodes {
  readonly from: number;
  readonly to: number;
}

export interface TimelineEvent {
  /** Time of the latest occurrence, in milliseconds since the Unix epoch. */
  readonly time: number;
  readonly severity: Severity;
  readonly kind: 'start' | 'reload' | 'provider' | 'stream' | 'loss' | 'node' | 'memory' | 'store' | 'problem';
  readonly text: string;
  readonly count: number;
  /** The services whose streams were affected. */
  readonly services: readonly ServiceCodes[];
}

/** Recent changes of the dispatcher's state, which the console shows beside its charts. */
export class Timeline {
  private readonly events: Record<Severity, TimelineEvent[]> = { critical: [], warning: [], info: [] };
  private readonly problems: Record<Severity, TimelineEvent[]> = { critical: [], warning: [], info: [] };

  constructor(private readonly date: () => number) {}

  add(
    severity: Severity,
    kind: TimelineEvent['kind'],
    description: string,
    affected: Iterable<ServiceCodes> = [],
  ): void {
    const events = (kind === 'problem' ? this.problems : this.events)[severity];
    const time = this.date();
    const text = description.slice(0, MAX_TEXT).toWellFormed();
    const at = events.findLastIndex((event) => event.text === text && time - event.time < MERGE_WINDOW);
    const [repeated] = at < 0 ? [] : events.splice(at, 1);
    const services = new Map(repeated?.services.map((service) => [service.from, service]));
    for (const { from, to } of affected) services.set(from, { from, to });
    events.push({ time, severity, kind, text, count: (repeated?.count ?? 0) + 1, services: [...services.values()] });
    if (events.length > MAX_EVENTS) events.shift();
  }

  newest(): TimelineEvent[] {
    return [...Object.values(this.events), ...Object.values(this.problems)]
      .flat()
      .sort((one, other) => one.time - other.time)
      .reverse();
  }
}
