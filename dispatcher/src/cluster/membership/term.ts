/** Number of blocks of 2^32 sequence numbers that fit into a safe integer, not counting block 0. */
const BLOCKS = 2 ** 21 - 1;

/**
 * The cluster-wide counter of membership changes, which never decreases. It selects the block of sequence numbers at which
 * a new stream owner starts. When the blocks run out, a new era begins, in which all streams have new epochs and start
 * again at block 1.
 */
export class Term {
  value = 0;
  era = 0;
  onNewEra: () => void = () => {};

  get block(): number {
    return Math.min(BLOCKS, this.value - this.era * BLOCKS);
  }

  /** Adopts a term, unless it is lower, and begins its era. */
  advance(value: number): void {
    this.value = Math.max(this.value, value);
    const era = Math.floor(Math.max(0, this.value - 1) / BLOCKS);
    if (era === this.era) return;
    this.era = era;
    this.onNewEra();
  }

  /**
   * Raises the term to a block of the current era. If there is no such block, the next `advance` begins a new era.
   * Returns false if the term is already that high.
   */
  raiseTo(block: number): boolean {
    const value = this.era * BLOCKS + block;
    if (value <= this.value) return false;
    this.value = value;
    return true;
  }
}
