import { Lease } from './lease.js';

/** Starts following a source, and returns the function that stops it and gives the state from then on. */
export type Follow<State> = (publish: (state: State) => void) => () => State;

/** An external store for `useSyncExternalStore`. Creating one has no side effects, so a render may do it. */
export class Store<State> {
  private readonly listeners = new Set<() => void>();
  private readonly lease: Lease;
  private state: State;

  constructor(
    private readonly initial: State,
    follow: Follow<State>,
  ) {
    this.state = initial;
    this.lease = new Lease(() => {
      const stop = follow((state) => this.publish(state));
      // A hidden component keeps its store, and must not come back with an outdated state that says `live`.
      return () => this.publish(stop());
    });
  }

  private publish(state: State): void {
    this.state = state;
    for (const listener of this.listeners) listener();
  }

  /** Stops following now instead of in a microtask, unless React still listens. */
  closeIfUnused(): void {
    this.lease.closeIfUnused();
  }

  readonly subscribe = (listener: () => void): (() => void) => {
    this.listeners.add(listener);
    const release = this.lease.take();
    return () => {
      this.listeners.delete(listener);
      release();
    };
  };

  readonly getSnapshot = (): State => this.state;

  readonly getServerSnapshot = (): State => this.initial;
}
