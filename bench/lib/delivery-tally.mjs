/** Checks that each of the jobs numbered from 0 to `count - 1` is delivered exactly as often as expected. */
export class DeliveryTally {
  deliveries = 0;
  #expected;
  #left;
  #surplus;
  #end;
  /** Resolves at the last expected delivery, or at the first unexpected one. */
  ended = new Promise((resolve) => {
    this.#end = resolve;
  });

  constructor(count, deliveriesOf = () => 1) {
    this.#left = Array.from({ length: count }, (_, job) => deliveriesOf(job));
    this.#expected = this.#left.reduce((sum, each) => sum + each, 0);
  }

  get progress() {
    return `${this.deliveries} of ${this.#expected} deliveries`;
  }

  /** Records a delivery, and returns the number of deliveries that the job has left. */
  record(job) {
    const left = --this.#left[job];
    if (left >= 0) this.deliveries++;
    else this.#surplus ??= new Error(`unexpected delivery of job ${job}`);
    if (this.#surplus !== undefined || this.deliveries === this.#expected) this.#end();
    return left;
  }

  /** @throws Error if a delivery was unexpected or is missing. */
  verify() {
    if (this.#surplus !== undefined) throw this.#surplus;
    if (this.deliveries < this.#expected) throw new Error(`only ${this.progress}`);
  }
}
