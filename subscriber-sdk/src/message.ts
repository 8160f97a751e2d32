import { DataMessage, Flag } from '@trunkline/proto';

/**
 * Reference count of a message whose credit has been returned. It is far below 0, so a later hold cannot return the
 * credit twice.
 */
const SPENT = -(2 ** 30);

/** Receives the flow-control credit of processed messages. Implemented by the session and by `WindowShare`. */
export interface CreditSink {
  consume(bytes: number): void;
}

/** Symbol keys that hide these fields from copies, JSON and logs, as in `DataMessage`. */
const CREDITOR = Symbol('creditor');
const HOLDERS = Symbol('holders');
const BODY = Symbol('body');

/** Increments the message's reference count. The credit is returned only after a matching `release`. */
export let hold: (message: Message) => void;
export let release: (message: Message) => void;
/** Changes the sink to which the message's credit is returned. */
export let charge: (message: Message, creditor: CreditSink) => void;
/**
 * Drops the initial reference after delivery. Returns true if no reference remains, in which case the caller returns
 * the credit.
 */
export let settle: (message: Message) => boolean;

/**
 * A response from a provider, or an application-defined message. The message is a view into the received batch and is
 * decoded lazily. Its size counts against the session's receive window until the handlers have finished (PROTOCOL.md
 * §6).
 */
export class Message extends DataMessage {
  private [CREDITOR]: CreditSink;
  /** Reference count. The initial reference belongs to the delivery and is dropped by `settle`. */
  private [HOLDERS] = 1;

  constructor(creditor: CreditSink, batch: Uint8Array, at: number) {
    super(batch, at);
    this[CREDITOR] = creditor;
  }

  static {
    hold = (message) => {
      message[HOLDERS]++;
    };
    charge = (message, creditor) => {
      message[CREDITOR] = creditor;
    };
    release = (message) => {
      if (settle(message)) message[CREDITOR].consume(message.length);
    };
    settle = (message) => {
      if (--message[HOLDERS] !== 0) return false;
      message[HOLDERS] = SPENT;
      return true;
    };
  }

  /** Whether the response is part of the snapshot, that is, retained from before the subscription started (rule 9). */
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
class OwnMessage extends Message {
  private [BODY]: Uint8Array | undefined = undefined;

  override get body(): Uint8Array {
    this[BODY] ??= super.body.slice();
    return this[BODY];
  }
}

const NOBODY: CreditSink = { consume() {} };

/** Returns an independent copy of a message that holds no flow-control credit. */
export function separate({ batch, at }: Pick<Message, 'batch' | 'at'>): Message {
  return new OwnMessage(NOBODY, batch, at);
}
