// The rule for a table that says `live`: it has every key that its source has held throughout, and none that the source
// had deleted. "Throughout" begins at the horizon, the latest time from which every change must have arrived.
import { type Model, NO_CLAIMS, type View } from './model.js';

export class TableModel {
  horizon = 0;
  /** Time until which changes may be delayed although no status is. */
  private dataLagsUntil = 0;

  /** @param propagation The longest time that a message takes through all tiers without faults, in milliseconds. */
  constructor(
    private readonly model: Model,
    private readonly now: () => number,
    private readonly propagation: number,
  ) {}

  delayData(ms: number): void {
    this.dataLagsUntil = Math.max(this.dataLagsUntil, this.now() + ms);
  }

  /** Moves the horizon. Call this after every step. */
  advance(): void {
    const now = this.now();
    if (now <= Math.max(this.model.statusLagsUntil, this.dataLagsUntil)) return;
    this.horizon = now - this.propagation;
  }

  /**
   * Describes the first key that a live table must not have or lack.
   * @param removes Whether the dispatcher removes the keys that a provider does not send again.
   */
  disagreement(view: View, has: (key: string) => boolean, horizon: number, removes: boolean): string | undefined {
    const { model } = this;
    const roles = model.roleFilters(view, horizon, horizon);
    for (const [key, changes] of model.changes.get(view.stream) ?? []) {
      const first = changes.findLastIndex(({ at }) => at <= horizon);
      if (first < 0) continue;
      const values = changes.slice(first).map(({ value }) => value);
      if (has(key)) {
        if (removes && !model.unmarked.has(view.stream) && values.every((value) => value === undefined))
          return `${view.name} is live with ${key}, which the source deleted before ${Math.round(horizon)}`;
      } else if (
        values.every((value) => value && view.filter.accepts(value, NO_CLAIMS) && roles.every((role) => role(value)))
      )
        return `${view.name} is live without ${key}, which the source has held since ${Math.round(horizon)}`;
    }
    model.count('live tables checked after a step');
    return undefined;
  }
}
