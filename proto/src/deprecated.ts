// Deprecated member names, kept so that existing applications still compile and run. Each class in this file is a base
// class that forwards the old names to the new ones. Trunkline itself uses only the new names.

export abstract class DeprecatedFlusher {
  abstract beginStep(): void;
  abstract endStep(): void;

  /** @deprecated Use `beginStep`. */
  hold(): void {
    this.beginStep();
  }

  /** @deprecated Use `endStep`. */
  release(): void {
    this.endStep();
  }
}

export abstract class DeprecatedSession {
  abstract lastReceived: number;

  /** @deprecated Use `lastReceived`. */
  get lastHeard(): number {
    return this.lastReceived;
  }
}
