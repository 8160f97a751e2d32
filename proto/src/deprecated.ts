// Names from earlier releases, kept so that existing applications still compile and run. Each base class adds the old
// members of the class that extends it. Trunkline itself uses none of them.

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
