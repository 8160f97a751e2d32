import type { SimProcess } from '../../../support/simulated-runtime.js';
import type { Stage } from '../stage.js';

/** Time within which a runner must have stored an event ID, in ms. */
const STORED_WITHIN = 2000;

/** Checks that a stream which has received an event ID is resumed, also by another runner. */
export class EventIds {
  /** The arrival of the first ID that is still valid, by topic. */
  private readonly known = new Map<string, { readonly runner: SimProcess; readonly at: number }>();
  private lastRunner: SimProcess | undefined = undefined;

  constructor(private readonly stage: Stage) {}

  delivered(runner: SimProcess, topic: string): void {
    if (!this.known.has(topic)) this.known.set(topic, { runner, at: this.stage.world.now });
  }

  /** Called when the upstream rejects an ID or sends an unreadable message, after which the runner may start over. */
  rejected(topic: string): void {
    this.known.delete(topic);
  }

  /** Called on a reload, after which a stream may start over in order to apply the new `body` to its value. */
  reloaded(): void {
    this.known.clear();
  }

  /** Called when a runner is killed or frozen. */
  interrupted(runner: SimProcess): void {
    const { now } = this.stage.world;
    for (const [topic, first] of this.known)
      if (first.runner === runner && now - first.at < STORED_WITHIN) this.known.delete(topic);
  }

  requested(runner: SimProcess, topic: string, id: string | undefined): void {
    const { stage } = this;
    const { kind, topics } = stage.scenario;
    // A table needs a snapshot on a new runner, and so does a stream that all subscribers have left.
    if (kind !== 'sse-ids' || topic === topics.at(-1) || !this.known.has(topic)) return;
    if (id === undefined) stage.violated('event ID', `${runner.name} requested ${topic} without Last-Event-ID`);
    else if (runner !== (this.lastRunner ?? runner)) stage.count('event IDs inherited');
    this.lastRunner = runner;
  }
}
