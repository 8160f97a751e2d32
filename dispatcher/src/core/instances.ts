/**
 * Gives objects numbers that no other object gets, in this process or another. Session IDs, queue codes and names are
 * reused, so an operator's request can use the number to address only the object that the operator has seen.
 */
export class Instances {
  private readonly numbers = new WeakMap<object, number>();
  private last: number;

  /** @param random Six random bytes, which keep the numbers of different processes apart. */
  constructor(random: Uint8Array) {
    this.last = random.reduce((sum, byte) => sum * 256 + byte, 0);
  }

  of(object: object): number {
    if (!this.numbers.has(object)) this.numbers.set(object, ++this.last);
    return this.numbers.get(object)!;
  }

  /** Whether a request may address this object, because it names its number or none. */
  allows(object: object, instance: unknown): boolean {
    return instance === undefined || instance === this.numbers.get(object);
  }
}
