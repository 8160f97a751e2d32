// The minimal clients of PROTOCOL.md §16. They use a ZeroMQ socket and the protobuf schema, and no code of Trunkline.
import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { fileURLToPath } from 'node:url';
import protobuf from 'protobufjs';
import { Dealer } from 'zeromq';

/** The message types of §4 that belong to no feature. */
export const BASE = {
  REQUEST: 1,
  RESPONSE: 2,
  CANCEL: 3,
  PROBE: 4,
  PROBE_REPLY: 5,
  HELLO: 16,
  WELCOME: 17,
  HEARTBEAT: 18,
  BYE: 19,
  RESET: 20,
  CREDIT: 21,
  ACCEPTED: 32,
  REFUSED: 33,
  END: 34,
  STATUS: 35,
  GAP: 36,
  OFFER: 37,
  WITHDRAW: 38,
  PUBLISH: 48,
  PUBLISHED: 49,
  ACK: 50,
  NACK: 51,
  EXTEND: 52,
  SETTLED: 53,
} as const;
export const FLAG = { SNAPSHOT: 1, SNAPSHOT_END: 2, FINAL: 4, REDELIVERED: 8 } as const;

const WINDOW = 4 * 2 ** 20;
const HEARTBEAT_MS = 2000;
const HELLO_RETRY_MS = 250;
const AFTER = 2;

const schema = protobuf.loadSync(fileURLToPath(new URL('../../../proto/schemas/trunkline.proto', import.meta.url)));

interface Payloads {
  Welcome: { nonce: Buffer; credit: number; heartbeatMs: number };
  Heartbeat: { batches: number };
  Bye: { code: string; message: string; retryable: boolean };
  Credit: { limit: number };
  Upstream: { params: Buffer };
  Accepted: { request: number; epoch: Buffer; resumed: boolean; snapshot: boolean };
  Refused: { request: number; code: string; message: string; retryable: boolean };
  End: { code: string };
  Status: { state: string };
  Gap: { reason: string };
  Published: { stored: number[]; refused: unknown[] };
  Settled: { call: number; failed: number[] };
}

export const encode = (name: string, fields: object): Uint8Array => schema.lookupType(name).encode(fields).finish();

export function decode<Name extends keyof Payloads>(name: Name, { body }: Message): Payloads[Name] {
  const type = schema.lookupType(name);
  return type.toObject(type.decode(body), { longs: Number, defaults: true }) as Payloads[Name];
}

export interface Header {
  readonly type: number;
  readonly flags?: number;
  readonly code?: number;
  readonly line?: number;
  readonly sequence?: number;
  readonly generation?: number;
}

export interface Message extends Required<Header> {
  readonly length: number;
  readonly body: Buffer;
}

function write({ type, flags = 0, code = 0, line = 0, sequence = 0, generation = 0 }: Header, body: Uint8Array) {
  const header = Buffer.alloc(32);
  header.writeUInt32LE(32 + body.length, 0);
  header.set([1, type, 8, flags], 4);
  header.writeUInt32LE(code, 8);
  header.writeUInt32LE(line, 12);
  header.writeBigUInt64LE(BigInt(sequence), 16);
  header.writeUInt32LE(generation, 24);
  return Buffer.concat([header, body]);
}

/** An invalid header fails the test, where a real client would drop the batch. */
function read(batch: Buffer): Message[] {
  const messages: Message[] = [];
  for (let rest = batch; rest.length > 0; rest = rest.subarray(rest.readUInt32LE(0))) {
    const length = rest.readUInt32LE(0);
    const bodyStart = rest[6]! * 4 + rest.readUInt16LE(28);
    assert.ok(rest[4] === 1 && bodyStart >= 32 && bodyStart <= length && length <= rest.length, 'a header is invalid');
    messages.push({
      length,
      type: rest[5]!,
      flags: rest[7]!,
      code: rest.readUInt32LE(8),
      line: rest.readUInt32LE(12),
      sequence: Number(rest.readBigUInt64LE(16)),
      generation: rest.readUInt32LE(24),
      body: rest.subarray(bodyStart, length),
    });
  }
  return messages;
}

/** §16.1. Each role is a subclass, and `start` opens its first session. */
export class MinimalSession {
  state: 'connecting' | 'open' | 'closed' = 'closed';
  /** The messages of all sessions, and the BYE that has ended the client for good. */
  readonly history: Message[] = [];
  bye: Payloads['Bye'] | undefined = undefined;
  private readonly socket = new Dealer({ linger: 200, sendHighWaterMark: 0 });
  private readonly instance = randomBytes(16);
  private features: readonly string[] | undefined = undefined;
  private nonce = Buffer.alloc(0);
  private counts = { sent: 0, received: 0, consumed: 0, spent: 0, announced: WINDOW, limit: 0 };
  private awaitingCredit: Buffer[] = [];
  private sending: Promise<void> = Promise.resolve();
  private ticker: NodeJS.Timeout | undefined = undefined;
  private silence: NodeJS.Timeout | undefined = undefined;

  /** @param features A minimal client lists none. */
  start(address: string, features?: readonly string[]): this {
    this.features = features;
    this.socket.connect(address);
    this.restart();
    void this.receiveAll();
    return this;
  }

  protected opened(): void {}

  protected handle(_message: Message): void {}

  /** Abandons the session without a word, as a broken connection does. */
  suspend(): void {
    clearInterval(this.ticker);
    clearTimeout(this.silence);
    this.state = 'closed';
    this.awaitingCredit = [];
  }

  restart(): void {
    this.suspend();
    this.state = 'connecting';
    this.nonce = randomBytes(8);
    const { nonce, instance, features } = this;
    const fields = { nonce, instance, heartbeatMs: HEARTBEAT_MS, maxMessage: 2 ** 24, credit: WINDOW, features };
    const hello = () => this.transmit(write({ type: BASE.HELLO }, encode('Hello', fields)));
    this.ticker = setInterval(hello, HELLO_RETRY_MS);
    hello();
  }

  async close(): Promise<void> {
    this.send({ type: BASE.BYE }, encode('Bye', { code: 'CLOSED' }));
    this.suspend();
    await this.sending;
    this.socket.close();
  }

  /** Without a session, the message is dropped, because each role repeats what it needs in the next one. */
  send(header: Header, body: Uint8Array = Buffer.alloc(0)): void {
    if (this.state !== 'open') return;
    if (header.type === BASE.RESPONSE || header.type === BASE.PUBLISH) {
      this.awaitingCredit.push(write(header, body));
      this.sendData();
    } else this.sendBatch(write(header, body));
  }

  private sendData(): void {
    while (this.awaitingCredit.length > 0 && this.counts.spent < this.counts.limit) {
      const message = this.awaitingCredit.shift()!;
      this.counts.spent += message.length;
      this.sendBatch(message);
    }
  }

  private sendBatch(batch: Buffer): void {
    this.counts.sent++;
    this.transmit(batch);
  }

  private transmit(batch: Buffer): void {
    this.sending = this.sending.then(() => this.socket.send(batch));
  }

  private async receiveAll(): Promise<void> {
    for await (const [batch] of this.socket) {
      const messages = read(batch!);
      const first = messages[0]!;
      this.history.push(...messages);
      if (this.state === 'connecting' && first.type === BASE.WELCOME) this.welcomed(decode('Welcome', first));
      else if (this.state === 'connecting' && first.type === BASE.BYE) this.process(first);
      else if (this.state === 'open' && first.type !== BASE.WELCOME) {
        const { counts } = this;
        this.silence!.refresh();
        for (const message of messages) if (this.state === 'open') this.process(message);
        counts.received++;
      }
    }
  }

  private welcomed({ nonce, credit, heartbeatMs }: Payloads['Welcome']): void {
    if (!this.nonce.equals(nonce)) return;
    clearInterval(this.ticker);
    this.state = 'open';
    this.counts = { sent: 0, received: 0, consumed: 0, spent: 0, announced: WINDOW, limit: credit };
    const heartbeat = () => this.send({ type: BASE.HEARTBEAT }, encode('Heartbeat', { batches: this.counts.sent }));
    this.ticker = setInterval(heartbeat, HEARTBEAT_MS);
    this.silence = setTimeout(() => this.restart(), 3 * heartbeatMs);
    this.opened();
  }

  private process(message: Message): void {
    const { counts } = this;
    if (message.type === BASE.HEARTBEAT) {
      assert.equal(decode('Heartbeat', message).batches, counts.received, 'batches were lost');
    } else if (message.type === BASE.RESET) this.restart();
    else if (message.type === BASE.BYE) {
      const bye = decode('Bye', message);
      this.suspend();
      if (bye.retryable) this.restart();
      else this.bye = bye;
    } else if (message.type === BASE.CREDIT) {
      counts.limit = Math.max(counts.limit, decode('Credit', message).limit);
      this.sendData();
    } else this.handle(message);
    if (message.type !== BASE.RESPONSE) return;
    counts.consumed += message.length;
    if (counts.consumed + WINDOW - counts.announced < 32_768) return;
    counts.announced = counts.consumed + WINDOW;
    this.send({ type: BASE.CREDIT }, encode('Credit', { limit: counts.announced }));
  }
}

/** §16.2 */
export class MinimalSubscriber extends MinimalSession {
  /** The bodies of the responses. */
  readonly bodies: string[] = [];
  /** Everything else that the application is told. */
  readonly events: string[] = [];
  private line = 0;
  private position: { epoch: Buffer; sequence: number } | undefined = undefined;
  private acceptedAt = 0;
  private isOver = false;

  constructor(
    private readonly code: number,
    private readonly fields: object = {},
  ) {
    super();
  }

  cancel(): void {
    this.send({ type: BASE.CANCEL, code: this.code }, encode('Cancel', { request: 1 }));
    this.stop('cancelled');
  }

  private stop(event: string): void {
    this.isOver = true;
    this.events.push(event);
  }

  protected override opened(): void {
    this.line = 0;
    if (this.isOver) return;
    const start = this.position && { from: AFTER, ...this.position };
    this.send({ type: BASE.REQUEST, code: this.code }, encode('Request', { ...this.fields, request: 1, start }));
  }

  protected override handle(message: Message): void {
    if (this.isOver) return;
    if (message.type === BASE.ACCEPTED) this.accepted(message);
    else if (message.type === BASE.REFUSED) this.stop(`refused ${decode('Refused', message).code}`);
    else if (message.line === this.line) this.onLine(message);
  }

  private accepted(message: Message): void {
    const { epoch, resumed, snapshot } = decode('Accepted', message);
    const before = this.position;
    this.line = message.line;
    this.acceptedAt = message.sequence;
    const kept = before?.epoch.equals(epoch) ? before.sequence : 0;
    this.position = { epoch, sequence: snapshot ? kept : message.sequence };
    this.events.push(before === undefined ? 'accepted' : resumed ? 'resumed' : 'responses missing');
  }

  private onLine(message: Message): void {
    const { type, flags, sequence, body } = message;
    if (type === BASE.STATUS) this.events.push(decode('Status', message).state);
    else if (type === BASE.GAP) this.events.push(`gap ${decode('Gap', message).reason}`);
    else if (type === BASE.END) this.stop(`end ${decode('End', message).code}`);
    if (type !== BASE.RESPONSE) return;
    this.position!.sequence = flags & FLAG.SNAPSHOT_END ? this.acceptedAt : sequence;
    if (!(flags & FLAG.SNAPSHOT_END)) this.bodies.push(body.toString());
    if (flags & FLAG.FINAL) this.stop('final');
  }
}

export interface Upstream {
  readonly code: number;
  readonly line: number;
  readonly generation: number;
  readonly params: string;
}

export type Handler = (upstream: Upstream, provider: MinimalProvider) => void;

/** §16.3, steps 1 to 7. */
export class MinimalProvider extends MinimalSession {
  readonly active = new Map<number, Upstream>();
  private readonly ended = new Map<number, number>();

  constructor(private readonly handlers: Record<number, Handler>) {
    super();
  }

  respond({ code, line, generation }: Upstream, body: string, isFinal = false): void {
    this.send({ type: BASE.RESPONSE, code, line, generation, flags: isFinal ? FLAG.FINAL : 0 }, Buffer.from(body));
    if (!isFinal) return;
    this.active.delete(line);
    this.ended.set(line, generation);
  }

  protected override opened(): void {
    this.active.clear();
    this.ended.clear();
    this.send({ type: BASE.OFFER }, encode('Offer', { codes: Object.keys(this.handlers).map(Number) }));
  }

  protected override handle(message: Message): void {
    const { type, code, line, generation } = message;
    const current = this.active.get(line)?.generation ?? 0;
    if (current > generation) return;
    if (type === BASE.CANCEL) this.active.delete(line);
    if (type !== BASE.REQUEST && type !== BASE.PROBE) return;
    if ((this.ended.get(line) ?? 0) >= generation) return;
    this.send({ type: type === BASE.PROBE ? BASE.PROBE_REPLY : BASE.ACCEPTED, code, line, generation });
    if (current === generation) return;
    const upstream = { code, line, generation, params: decode('Upstream', message).params.toString() };
    this.active.set(line, upstream);
    this.handlers[code]!(upstream, this);
  }
}

/** §16.4 */
export class MinimalPublisher extends MinimalSession {
  /** The queue's sequence number of each stored body. */
  readonly stored = new Map<string, number>();
  private readonly unanswered = new Map<number, string>();
  private lastNumber = 0;

  constructor(private readonly code: number) {
    super();
  }

  publish(body: string): void {
    this.unanswered.set(++this.lastNumber, body);
    this.sendPublish(this.lastNumber, body);
  }

  private sendPublish(sequence: number, body: string): void {
    this.send({ type: BASE.PUBLISH, code: this.code, sequence }, Buffer.from(body));
  }

  protected override opened(): void {
    for (const [number, body] of this.unanswered) this.sendPublish(number, body);
  }

  protected override handle(message: Message): void {
    if (message.type !== BASE.PUBLISHED) return;
    const { stored, refused } = decode('Published', message);
    assert.deepEqual(refused, []);
    for (let at = 0; at < stored.length; at += 3) {
      const [first, count, sequence] = stored.slice(at, at + 3) as [number, number, number];
      for (let offset = 0; offset < count; offset++) {
        this.stored.set(this.unanswered.get(first + offset)!, sequence + offset);
        this.unanswered.delete(first + offset);
      }
    }
  }
}

/** §16.5. The handler returns the type of the settlement, or undefined to leave the message unsettled. */
export class MinimalConsumer extends MinimalSession {
  readonly deliveries: string[] = [];
  /** The sequence numbers whose settlement the dispatcher has confirmed. */
  readonly confirmed: number[] = [];
  private line = 0;

  constructor(
    private readonly code: number,
    private readonly group: string,
    private readonly handler: (body: string, isRedelivered: boolean) => number | undefined,
  ) {
    super();
  }

  protected override opened(): void {
    this.line = 0;
    this.send({ type: BASE.REQUEST, code: this.code }, encode('Request', { request: 1, group: this.group, window: 8 }));
  }

  protected override handle(message: Message): void {
    const { type, code, line, sequence, flags, body } = message;
    if (type === BASE.ACCEPTED) this.line = line;
    if (line !== this.line) return;
    if (type === BASE.SETTLED) {
      const { call, failed } = decode('Settled', message);
      if (failed.length === 0) this.confirmed.push(call);
    }
    if (type !== BASE.RESPONSE) return;
    const isRedelivered = (flags & FLAG.REDELIVERED) !== 0;
    this.deliveries.push(isRedelivered ? `${body} again` : `${body}`);
    const settlement = this.handler(`${body}`, isRedelivered);
    if (settlement === undefined) return;
    this.send({ type: settlement, code, line }, encode('Settle', { call: sequence, ranges: [sequence, sequence] }));
  }
}
