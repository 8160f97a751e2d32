import { type Attributes, DataMessage, Flag, OFFSET } from '@trunkline/proto/internal';

/** A read-only response, as `returnHandler` presents it. */
export interface LaneMessage {
  /** The key, or an empty string. */
  readonly key: string;
  /** The tag, or an empty string. */
  readonly tag: string;
  readonly attrs: Attributes;
  readonly sequence: number;
  /** Whether this is a tombstone, which deletes its key and usually has no body. */
  readonly removed: boolean;
  /** A copy of the body. */
  readonly body: Uint8Array;
  /** @throws TrunklineError BODY_INVALID if the body is not UTF-8. */
  text(): string;
  /**
   * Parses the body on each call, without checking it against `Body`. Returns undefined for an empty body.
   * @throws TrunklineError BODY_INVALID if the body is not JSON.
   */
  json<Body = unknown>(): Body;
}

/** Decodes nothing until the handler reads a field. */
export class LazyMessage implements LaneMessage {
  private decoded: DataMessage | undefined = undefined;

  constructor(
    public buffer: Uint8Array,
    public start: number,
    public end: number,
  ) {}

  /** Moves the message to a buffer of its own, so that it does not keep its whole batch in memory. */
  detach(): void {
    this.buffer = new Uint8Array(this.buffer.subarray(this.start, this.end));
    this.start = 0;
    this.end = this.buffer.length;
    this.decoded = undefined;
  }

  private get data(): DataMessage {
    this.decoded ??= new DataMessage(this.buffer, this.start);
    return this.decoded;
  }

  /** Keeps the other messages in `buffer` out of logs. */
  toJSON(): object {
    return { ...JSON.parse(JSON.stringify(this.data)), ...(this.removed && { removed: true }) };
  }

  [Symbol.for('nodejs.util.inspect.custom')](): object {
    return this.toJSON();
  }

  get key(): string {
    return this.data.key;
  }

  get tag(): string {
    return this.data.tag;
  }

  get attrs(): Attributes {
    return this.data.attrs;
  }

  get sequence(): number {
    return this.data.sequence;
  }

  get removed(): boolean {
    return (this.buffer[this.start + OFFSET.flags]! & Flag.REMOVED) !== 0;
  }

  get body(): Uint8Array {
    return new Uint8Array(this.data.body);
  }

  text(): string {
    return this.data.text();
  }

  json<Body>(): Body {
    return this.data.json() as Body;
  }
}
