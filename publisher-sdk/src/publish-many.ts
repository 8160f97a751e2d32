import { FAILED_CALL, type Lenient, type Meta, TrunklineError, textOf } from '@trunkline/proto/internal';
import type { UnconfirmedPublish } from './publish-backlog.js';

/** One message passed to `provider.publishMany()`: a body and its metadata. */
export interface PublishMessage extends Partial<Meta> {
  /** Undefined (empty), bytes, a string (sent as UTF-8) or any other value (sent as JSON). */
  readonly body?: unknown;
  /** Marks a string or byte body as already encoded JSON. Default: false. */
  readonly json?: boolean;
}

/** Thrown by `publishMany` when some messages were not confirmed. `code` and `cause` describe the first failure. */
export class PublishManyError extends TrunklineError {
  constructor(
    first: TrunklineError,
    /** The sequence of each message in input order, or undefined for a message that was not confirmed. */
    readonly sequences: readonly (number | undefined)[],
  ) {
    const left = sequences.filter((sequence) => sequence === undefined).length;
    super(first.code, `${left} of ${sequences.length} messages were not confirmed: ${first.message}`, {
      retryable: first.retryable,
      cause: first,
    });
    Object.defineProperty(this, FAILED_CALL, { value: true });
  }
}

/**
 * Adds one message to the publish backlog.
 * @throws TrunklineError if the message is invalid or too large.
 */
type Take = (
  message: Lenient<PublishMessage>,
  stored: (sequence: number) => void,
  failed: (error: TrunklineError) => void,
) => UnconfirmedPublish;

/** The messages of one `publishMany` call. They enter the publish backlog in order, as capacity becomes available. */
export class Batch {
  readonly promise: Promise<number[]>;
  private readonly sequences: (number | undefined)[];
  /** Messages that are in the backlog and not yet confirmed. */
  private readonly open = new Set<UnconfirmedPublish>();
  private next = 0;
  private left: number;
  private first: TrunklineError | undefined = undefined;
  private resolve: (sequences: number[]) => void = () => {};
  private reject: (error: TrunklineError) => void = () => {};

  constructor(
    private readonly messages: readonly Lenient<PublishMessage>[],
    /**
     * Deadline for this `publishMany` call's messages to enter the publish backlog. Messages that are still waiting
     * then time out.
     */
    readonly deadline: number,
    private readonly take: Take,
    private readonly done: () => void,
  ) {
    this.sequences = messages.map(() => undefined);
    this.left = messages.length;
    this.promise = new Promise((resolve, reject) => {
      this.resolve = resolve;
      this.reject = reject;
    });
  }

  /** Whether all messages have entered the backlog. */
  get taken(): boolean {
    return this.next === this.messages.length;
  }

  takeNext(): void {
    const index = this.next++;
    const settled = (error?: TrunklineError) => {
      if (entry !== undefined) this.open.delete(entry);
      this.settled(error);
    };
    const stored = (sequence: number) => {
      this.sequences[index] = sequence;
      settled();
    };
    let entry: UnconfirmedPublish | undefined;
    try {
      entry = this.take(this.messages[index]!, stored, settled);
      if (!entry.settled) this.open.add(entry);
    } catch (error) {
      // Encoding can fail despite the earlier validation, because the caller may have modified the message since then.
      settled(error instanceof TrunklineError ? error : TrunklineError.ofCall('BODY_INVALID', textOf(error)));
    }
  }

  /** Fails all messages that have not entered the backlog yet. */
  refuseRest(error: TrunklineError): void {
    const rest = this.messages.length - this.next;
    this.next = this.messages.length;
    for (let count = 0; count < rest; count++) this.settled(error);
  }

  /** Messages that are in the backlog and not yet confirmed. */
  get entries(): readonly UnconfirmedPublish[] {
    return [...this.open];
  }

  private settled(error: TrunklineError | undefined): void {
    this.first ??= error;
    this.left--;
    if (this.left > 0) return;
    this.done();
    if (this.first === undefined) this.resolve(this.sequences as number[]);
    else this.reject(new PublishManyError(this.first, this.sequences));
  }
}
