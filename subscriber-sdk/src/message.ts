import { DataMessage, Flag } from '@trunkline/proto/internal';

/**
 * Reference count given to a message once its flow-control credit has been returned. The large negative value keeps the
 * count from reaching 0 again, which would return the credit twice.
 */
const SPENT = -(2 ** 30);

/** Receives the flow-control credit of processed messages. Implemented by the session and by `WindowShare`. */
export interface CreditSink {
  consume(bytes: number): void;
}

/** Symbol keys for a message's internal fields. Symbols hide the fields from copies, JSON and logs. */
const CREDIT_SINK = Symbol('creditSink');
const REFERENCES = Symbol('references');
const BODY = Symbol('body');
const SINCE = Symbol('since');

/**
 * Increments the message's reference count. The message keeps its flow-control credit until the matching `release`
 * call.
 */
export let hold: (message: Message) => void;
export let release: (message: Message) => void;
/**
 * Sets the object to notify once the message has been processed, so that the object can return the message's
 * flow-control credit.
 */
export let charge: (message: Message, sink: CreditSink) => void;
/**
 * Decrements the message's reference count after delivery. Returns true if the count reached zero, in which case the
 * caller must return the message's flow-control credit.
 */
export let settle: (message: Message) => boolean;

/** Records the time at which a message was current. All messages of a batch have the same. */
export let stamp: (message: Message, since: number) => void;
/** Returns the time since a message's stamp in ms, or 0 if it has none. */
export let ageOf: (message: Message, now: number) => number;

/**
 * A response from a provider, or an application-defined message. The message is a view into the received batch and is
 * decoded lazily. Its size counts against the session's receive window until the handlers have finished (PROTOCOL.md
 * §6).
 */
export class Message extends DataMessage {
  private [CREDIT_SINK]: CreditSink;
  /**
   * Reference count of the message, initially 1 for the delivery in progress. The message's flow-control credit is
   * returned when the count reaches 0.
   */
  private [REFERENCES]: number;
  /** Odd ms modulo 2^32, which V8 stores without a heap allocation. 0 without a stamp. */
  private [SINCE]: number;

  /** @internal */
  constructor(sink: CreditSink, batch: Uint8Array, at: number) {
    super(batch, at);
    this[REFERENCES] = 1;
    this[CREDIT_SINK] = sink;
    this[SINCE] = 0;
  }

  static {
    stamp = (message, since) => {
      message[SINCE] = since | 1;
    };
    ageOf = (message, now) => (message[SINCE] === 0 ? 0 : (now - message[SINCE]) | 0);
    hold = (message) => {
      message[REFERENCES]++;
    };
    charge = (message, sink) => {
      message[CREDIT_SINK] = sink;
    };
    release = (message) => {
      if (settle(message)) message[CREDIT_SINK].consume(message.length);
    };
    settle = (message) => {
      if (--message[REFERENCES] !== 0) return false;
      message[REFERENCES] = SPENT;
      return true;
    };
  }

  /** Whether the response is part of the snapshot, that is, retained from before the subscription started. */
  get snapshot(): boolean {
    return (this.flags & Flag.SNAPSHOT) !== 0;
  }

  /** Whether the response is a tombstone: the provider deleted the key, which no longer has a value. */
  get removed(): boolean {
    return (this.flags & Flag.REMOVED) !== 0;
  }

  /** Whether the message was delivered to a member of the group before and not acknowledged. */
  get redelivered(): boolean {
    return (this.flags & Flag.REDELIVERED) !== 0;
  }
}

/** A response that is delivered to several recipients. Each gets a private copy of the body, which it may modify. */
class CopiedMessage extends Message {
  private [BODY]: Uint8Array | undefined = undefined;

  override get body(): Uint8Array {
    this[BODY] ??= super.body.slice();
    return this[BODY];
  }
}

const NO_CREDIT: CreditSink = { consume() {} };

/** Returns an independent copy of a message. Keeping the copy does not count against the session's receive window. */
export function separate({ batch, at }: Pick<Message, 'batch' | 'at'>): Message {
  return new CopiedMessage(NO_CREDIT, batch, at);
}
