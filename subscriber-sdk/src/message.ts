import { DataMessage, Flag } from '@trunkline/proto';

/** Far enough from 0: bytes are given back once, whoever takes hold of the message later. */
const SPENT = -(2 ** 30);

/** Who is told that handlers are done with so many bytes: the session, or what a subscription holds of its window. */
export interface CreditSink {
  consume(bytes: number): void;
}

/** Names of fields that nobody else sees; see `DataMessage`. */
const CREDITOR = Symbol('creditor');
const HOLDERS = Symbol('holders');
const BODY = Symbol('body');

/** Keeps the message's bytes from being given back to the sender's credit until as many `release`. */
export let hold: (message: Message) => void;
export let release: (message: Message) => void;
/** From now on somebody else is told when the handlers are done with it. */
export let charge: (message: Message, creditor: CreditSink) => void;
/** Called once, after the message was handed to everybody: true when nobody holds it and the caller consumes it. */
export let settle: (message: Message) => boolean;

/**
 * One response, or an application message. A view of the batch it came in, decoded where it is read. Its bytes count
 * against the credit of the session until the handlers are done with it (PROTOCOL.md §6).
 */
export class Message extends DataMessage {
  private [CREDITOR]: CreditSink;
  /** Whoever is not done with it; the first is its delivery, until `settle`. */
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

  /** Part of what was kept before the subscription began (rule 9). */
  get snapshot(): boolean {
    return (this.flags & Flag.SNAPSHOT) !== 0;
  }

  /** The source took the key back: this is its last response, and there is no value of the key any more. */
  get removed(): boolean {
    return (this.flags & Flag.REMOVED) !== 0;
  }

  /** Delivered before to this or another subscriber of its group, without an acknowledgement. */
  get redelivered(): boolean {
    return (this.flags & Flag.REDELIVERED) !== 0;
  }
}

/** A response for one of several that get it: what its handler changes no other one sees. */
class OwnMessage extends Message {
  private [BODY]: Uint8Array | undefined = undefined;

  override get body(): Uint8Array {
    this[BODY] ??= super.body.slice();
    return this[BODY];
  }
}

const NOBODY: CreditSink = { consume() {} };

/** The same response as a message of its own, whose bytes need not be given back. */
export function separate({ batch, at }: Pick<Message, 'batch' | 'at'>): Message {
  return new OwnMessage(NOBODY, batch, at);
}
