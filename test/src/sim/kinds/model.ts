// The promises of guarantees.md for services without options. The model imports nothing, and knows only what the sources
// hold, what applications receive, and when something was disturbed. All times are in virtual milliseconds.

export type Check = 'current' | 'every value' | 'gaps' | 'causes' | 'recovery';

/** The longest time that a message takes through all tiers without faults. */
export const PROPAGATION = 600;
/** A reader that is this late skips to the newest value. */
export const LATE = 5000;

export interface Period {
  readonly from: number;
  to: number;
}

/** The versions of a value or of a table's rows. A value has one empty key, and a deleted row has no version. */
export class Versions {
  newest = 0;
  private readonly changes = new Map<string, { at: number; version: number | undefined }[]>();
  private readonly times: number[] = [];

  constructor(private readonly now: () => number) {}

  /** Returns the new version of the key. */
  change(key: string, isDeleted = false): number | undefined {
    const version = isDeleted ? undefined : ++this.newest;
    const changes = this.changes.get(key) ?? [{ at: -Infinity, version: undefined }];
    this.changes.set(key, changes);
    changes.push({ at: this.now(), version });
    if (version !== undefined) this.times[version] = this.now();
    return version;
  }

  timeOf(version: number): number {
    return this.times[version]!;
  }

  get rows(): [string, number][] {
    return [...this.changes].flatMap(([key, changes]) => {
      const { version } = changes.at(-1)!;
      return version === undefined ? [] : [[key, version]];
    });
  }

  /**
   * Describes the first key whose version in a view the source has not held at any time since `horizon`.
   * @param mayLack Whether the view may still be waiting for its first version of a key.
   */
  outdated(view: ReadonlyMap<string, number>, horizon: number, mayLack: boolean): string | undefined {
    for (const [key, changes] of this.changes) {
      const held = view.get(key);
      if (held === undefined && mayLack) continue;
      let index = changes.length - 1;
      while (changes[index]!.version !== held && changes[index]!.at > horizon) index--;
      if (changes[index]!.version !== held)
        return `version ${held} of "${key}", which was ${changes[index]!.version} at ${Math.round(horizon)}`;
    }
    return undefined;
  }
}

export class Model {
  readonly coverage = new Map<string, number>();
  /** The periods in which a fault or its recovery may interrupt a stream. */
  private readonly disturbances: Period[] = [];
  /** The periods in which nobody can know yet that data is being held up. */
  private readonly blindSpots: Period[] = [];

  private readonly thinLinks: { lag: number; until: number }[] = [];

  constructor(
    readonly now: () => number,
    readonly fail: (check: Check, what: string) => void,
  ) {}

  count(what: string): void {
    this.coverage.set(what, (this.coverage.get(what) ?? 0) + 1);
  }

  disturb(ms: number): void {
    this.disturbances.push({ from: this.now(), to: this.now() + ms });
  }

  /** Lets the changes since `from` stay in transit for `ms`, while views are `live`. */
  blind(ms: number, from = this.now()): void {
    this.blindSpots.push({ from, to: this.now() + ms });
  }

  /** Lets a link between dispatchers be `lag` ms late for a time. */
  delayLink(lag: number, ms: number): void {
    this.thinLinks.push({ lag, until: this.now() + ms });
  }

  get linkLag(): number {
    return this.thinLinks.reduce((sum, { lag, until }) => (this.now() <= until ? sum + lag : sum), 0);
  }

  get calmFrom(): number {
    return Math.max(0, ...this.disturbances.map(({ to }) => to));
  }

  isCalmSince(time: number): boolean {
    return this.calmFrom < time;
  }

  /** Returns the latest time from which every change must have reached a `live` view that may be `lag` ms late. */
  horizon(lag: number): number {
    let time = this.now() - lag;
    for (const { from, to } of this.blindSpots.toReversed()) if (time < to) time = Math.min(time, from - lag);
    return time;
  }
}
