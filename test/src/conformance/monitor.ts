import { Flag, headerFault, isData, OFFSET, payload, readU16, readU32, Type, typeName } from 'trunkline/proto/internal';
import { messagesOf, nonceOf, type WireMessage } from './wire.js';

const MAX_BATCH = 64 * 1024 * 1024;
const FIELDS = ['code', 'line', 'generation', 'sequence', 'flags'] as const;
type Field = (typeof FIELDS)[number];

const upstream: Field[] = ['code', 'line', 'generation'];
/** The header fields that a client may set, by message type (PROTOCOL.md §4). Other types have none. */
const USED_FIELDS: Record<number, readonly Field[]> = {
  [Type.REQUEST]: ['code'],
  [Type.CANCEL]: ['code'],
  [Type.FLOW]: ['code'],
  [Type.RESPONSE]: [...upstream, 'flags'],
  [Type.PROBE]: upstream,
  [Type.PROBE_REPLY]: upstream,
  [Type.ACCEPTED]: upstream,
  [Type.REFUSED]: upstream,
  [Type.END]: upstream,
  [Type.STATUS]: upstream,
  [Type.GAP]: upstream,
  [Type.LOAD]: [...upstream, 'sequence'],
  [Type.DETACH]: ['code', 'line'],
  [Type.SYNC]: ['sequence'],
  [Type.MARKED]: ['sequence'],
  [Type.PUBLISH]: ['code', 'line', 'sequence', 'flags'],
  [Type.PUSH]: ['code', 'line', 'sequence'],
  [Type.ACK]: ['code', 'line'],
  [Type.NACK]: ['code', 'line'],
  [Type.EXTEND]: ['code', 'line'],
  [Type.AGAIN]: ['code', 'line'],
};

const FEATURE_OF: Record<number, string> = {
  [Type.PUSH]: 'push',
  [Type.FLOW]: 'flow',
  [Type.RENEW]: 'renew',
  [Type.STATUS]: 'source',
  [Type.GAP]: 'source',
  [Type.LOAD]: 'load',
  [Type.DETACH]: 'detach',
};

const ALONE: readonly number[] = [Type.HELLO, Type.WELCOME, Type.RESET, Type.HEARTBEAT];

/** Checks the rules that hold in every case against the traffic of one connection. */
export class Monitor {
  private nonce = '';
  private open = false;
  private left = false;
  private features: readonly string[] = [];
  private batches = 0;
  private spent = 0;
  private limit = 0;

  /** Whether the SDK has used all the credit that it was granted. */
  get outOfCredit(): boolean {
    return this.open && this.spent >= this.limit;
  }

  /** Notes a message that the proxy passes to the SDK. */
  toSdk(message: WireMessage): void {
    if (message.type === Type.CREDIT) this.limit = Math.max(this.limit, payload.credit.decode(message.body).limit);
    if (message.type !== Type.WELCOME || this.open || nonceOf(message) !== this.nonce) return;
    const { credit } = payload.welcome.decode(message.body);
    this.open = true;
    this.limit = credit;
  }

  /**
   * Checks a batch from the SDK and returns its messages.
   * @throws Error that names the violated rule.
   */
  fromSdk(batch: Uint8Array): WireMessage[] {
    for (let at = 0; at < batch.length; at += readU32(batch, at)) {
      const fault = headerFault(batch, at, batch.length, MAX_BATCH);
      if (fault !== undefined) throw new Error(`M-9: a header has the fault "${fault}"`);
    }
    const messages = messagesOf(batch);
    for (const message of messages) {
      checkHeader(message);
      const name = typeName(message.type);
      if (ALONE.includes(message.type) && messages.length > 1) throw new Error(`M-13: ${name} shares its batch`);
      if (message.type === Type.HELLO) this.hello(message);
      else this.inSession(message, name);
    }
    this.spend(messages.filter(({ type }) => isData(type)));
    if (messages[0]!.type !== Type.HELLO) this.batches++;
    return messages;
  }

  private hello(message: WireMessage): void {
    const nonce = nonceOf(message);
    if (nonce === this.nonce) return;
    this.nonce = nonce;
    this.features = payload.hello.decode(message.body).features;
    this.open = false;
    this.left = false;
    this.batches = 0;
    this.spent = 0;
  }

  private inSession({ type, body }: WireMessage, name: string): void {
    if (!this.open) throw new Error(`M-17: ${name} was sent before WELCOME`);
    if (this.left && type !== Type.HEARTBEAT) throw new Error(`M-31: ${name} was sent after BYE`);
    if (type === Type.BYE) this.left = true;
    const feature = FEATURE_OF[type];
    if (feature !== undefined && !this.features.includes(feature)) {
      throw new Error(`M-104: ${name} was sent, but HELLO does not list the feature "${feature}"`);
    }
    if (type !== Type.HEARTBEAT) return;
    const { batches } = payload.heartbeat.decode(body);
    if (batches !== this.batches) throw new Error(`M-25: HEARTBEAT counts ${batches} batches, not ${this.batches}`);
  }

  private spend(data: readonly WireMessage[]): void {
    const needsCredit = data.some(({ type, flags }) => type !== Type.RESPONSE || !(flags & Flag.SNAPSHOT_END));
    if (needsCredit && this.outOfCredit) {
      throw new Error(`M-35: data was sent after ${this.spent} bytes, with a credit limit of ${this.limit}`);
    }
    for (const { length } of data) this.spent += length;
  }
}

function checkHeader(message: WireMessage): void {
  const { type, batch, at } = message;
  const field = FIELDS.find((name) => message[name] !== 0 && !USED_FIELDS[type]?.includes(name));
  if (field !== undefined) throw new Error(`M-1: the field "${field}" of ${typeName(type)} is not 0`);
  if (!isData(type) && readU16(batch, at + OFFSET.meta) > 0) throw new Error(`M-1: ${typeName(type)} has a meta`);
}
