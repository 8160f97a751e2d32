/**
 * What a source needs in order to continue after a restart or a takeover, as short texts by name. The values are
 * current whenever the source's permit is valid.
 */
export interface SavedState {
  get(name: string): string | undefined;
  /** Changes or deletes a value. It is stored within about a second, and before an orderly stop or handover. */
  set(name: string, value: string | undefined): void;
  /**
   * Like `set`, for a value whose loss locks the source out. Resolves when it is stored or cannot be. Never rejects.
   * @param date The Unix time in ms at which the value was requested. The latest value of all runners is kept.
   */
  save(name: string, value: string, date?: number): Promise<void>;
  /** Delays an orderly stop or handover for a few seconds, until a task that may call `save` has ended. */
  hold?(task: Promise<unknown>): void;
  /** Sends a request with the refresh token unless another node could use the same one. See `RotationGuard`. */
  spend?<T>(rotations: () => number, request: () => Promise<T>): Promise<T>;
}

/** Keeps the values for the lifetime of the process. */
export class MemoryState implements SavedState {
  private readonly values = new Map<string, string>();

  get(name: string): string | undefined {
    return this.values.get(name);
  }

  set(name: string, value: string | undefined): void {
    if (value === undefined) this.values.delete(name);
    else this.values.set(name, value);
  }

  async save(name: string, value: string): Promise<void> {
    this.set(name, value);
  }
}
