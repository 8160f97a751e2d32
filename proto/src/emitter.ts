/**
 * Maps event names to the argument lists of their listeners.
 * @internal
 */
export type EventMap<Events> = { [Name in keyof Events]: readonly unknown[] };
type EventHandler<Args extends readonly unknown[]> = (...args: Args) => unknown;

/**
 * Typed event emitter whose `emit` never throws. If a listener throws or rejects, the error goes to `onFailure` and the
 * remaining listeners are still called.
 * @internal
 */
export class Emitter<Events extends EventMap<Events>> {
  readonly #listeners = new Map<keyof Events, EventHandler<never>[]>();
  readonly #onFailure: (error: unknown, name: keyof Events) => void;

  constructor(onFailure: (error: unknown, name: keyof Events) => void) {
    this.#onFailure = onFailure;
  }

  /** Adds an event listener and returns a function that removes it. */
  on<Name extends keyof Events>(name: Name, listener: EventHandler<Events[Name]>): () => void {
    const listeners = this.#listeners.get(name);
    // Copy the listener list, so that an `emit` in progress is not affected.
    this.#listeners.set(name, listeners === undefined ? [listener] : [...listeners, listener]);
    return () => this.off(name, listener);
  }

  off<Name extends keyof Events>(name: Name, listener: EventHandler<Events[Name]>): void {
    const listeners = this.#listeners.get(name) ?? [];
    const at = listeners.indexOf(listener);
    if (at >= 0) this.#listeners.set(name, [...listeners.slice(0, at), ...listeners.slice(at + 1)]);
  }

  has(name: keyof Events): boolean {
    return (this.#listeners.get(name)?.length ?? 0) > 0;
  }

  /** Emits an event. Returns false if the event has no listener. */
  emit<Name extends keyof Events>(name: Name, ...args: Events[Name]): boolean {
    const listeners = this.#listeners.get(name);
    if (listeners === undefined || listeners.length === 0) return false;
    for (const listener of listeners) this.#call(name, listener as EventHandler<Events[Name]>, args);
    return true;
  }

  /**
   * Emits an event and returns a promise that resolves when all asynchronous listeners have finished. Returns undefined
   * if no listener is asynchronous.
   */
  settle<Name extends keyof Events>(name: Name, ...args: Events[Name]): Promise<unknown> | undefined {
    const pending: Promise<unknown>[] = [];
    for (const listener of this.#listeners.get(name) ?? []) {
      const result = this.#call(name, listener as EventHandler<Events[Name]>, args);
      if (result !== undefined) pending.push(result);
    }
    return pending.length === 0 ? undefined : Promise.all(pending);
  }

  #call<Name extends keyof Events>(
    name: Name,
    listener: EventHandler<Events[Name]>,
    args: Events[Name],
  ): Promise<unknown> | undefined {
    try {
      const result = listener(...args);
      if (!isThenable(result)) return undefined;
      return Promise.resolve(result).catch((error) => this.#onFailure(error, name));
    } catch (error) {
      this.#onFailure(error, name);
      return undefined;
    }
  }
}

/** @internal */
export function isThenable(value: unknown): value is PromiseLike<unknown> {
  return typeof value === 'object' && value !== null && 'then' in value && typeof value.then === 'function';
}
