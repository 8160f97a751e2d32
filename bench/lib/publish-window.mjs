/** Keeps `inFlight` messages unconfirmed until `stop` is called or `count` messages are published. */
export class PublishWindow {
  stored = 0;
  published = 0;
  #left;
  #ended;
  #end;

  /** @param publish Function that takes a message body and a callback for its confirmation. */
  constructor(publish, body, inFlight, count = Number.POSITIVE_INFINITY) {
    this.#left = count;
    this.#ended = new Promise((resolve) => {
      this.#end = resolve;
    });
    const stored = () => {
      this.stored++;
      if (this.#left > 0) next();
      else if (this.stored === this.published) this.#end();
    };
    const next = () => {
      this.#left--;
      this.published++;
      publish(body, stored);
    };
    for (let free = Math.min(inFlight, count); free > 0; free--) next();
  }

  /** Resolves when all published messages are confirmed. */
  ended() {
    return this.#ended;
  }

  stop() {
    this.#left = 0;
    return this.#ended;
  }
}
