import { setImmediate as nextTurn } from 'node:timers/promises';
import {
  bodyStart,
  decodeJson,
  Flag,
  joinBytes,
  knownCode,
  MAX_MESSAGE_ID,
  type Meta,
  payload,
  singleMessage,
  TrunklineError,
  Type,
} from '@trunkline/proto/internal';
import { UNTRACKED_PUBLISHER } from '../../protocol/queue-messages.js';
import { EXTENSION_BYTES, exactOf, type Fingerprint, withFingerprint } from '../../queues/publish/fingerprint.js';
import { type PublishedLine, publishedLine } from '../json-lines/index.js';
import { withoutByteOrderMark } from '../query.js';
import { LinesHash, messageFingerprint } from './content-hash.js';
import type { LocalSession, SessionListener } from './local-session.js';
import { invalidOption, type Options } from './options.js';
import { pooledMessage } from './pooled-bytes.js';

/** @commonLimit Lines of a post | {count} | Status 413 */
const MAX_LINES = 10_000;
/** Size at which a batch of messages is closed, and after which parsing yields to the event loop, in bytes. */
const BATCH_BYTES = 64 * 1024;
const LINE_FEED = 0x0a;

export const BODY_TYPES = ['application/json', 'application/x-ndjson', 'application/octet-stream'] as const;
export type BodyType = (typeof BODY_TYPES)[number];

/**
 * Returns the metadata that the query string and the Idempotency-Key header give to the messages of a request.
 * @throws TrunklineError OPTION_INVALID
 */
export function metaOf(options: Options, header = ''): Partial<Meta> {
  // Node.js decodes header values as Latin-1. The header may be a quoted string.
  const given =
    header &&
    Buffer.from(header, 'latin1')
      .toString()
      .replace(/^"(.*)"$/, '$1');
  const id = given || options.text('id');
  if (![id, ''].includes(options.text('id'))) throw invalidOption('id and the Idempotency-Key header differ');
  if (id.length > MAX_MESSAGE_ID) throw invalidOption(`id must have at most ${MAX_MESSAGE_ID} characters`);
  const [ttlMs, delayMs] = [options.duration('ttl'), options.duration('delay')];
  const meta: { -readonly [Name in keyof Meta]?: Meta[Name] } = { tag: options.text('tag') };
  if (options.has('key')) meta.key = options.text('key');
  if (id !== '') meta.id = id;
  if (ttlMs) meta.ttlMs = ttlMs;
  if (delayMs) meta.delayMs = delayMs;
  return meta;
}

/**
 * Visits the lines of a body in time slices.
 * @throws TrunklineError MESSAGE_TOO_LARGE, or the error of `visit` with the line's number.
 */
export async function eachLine(body: Buffer, visit: (line: Uint8Array, number: number) => void): Promise<void> {
  for (let start = 0, number = 1, yielded = 0; start < body.length; number++) {
    if (number > MAX_LINES) throw new TrunklineError('MESSAGE_TOO_LARGE', `the body has more than ${MAX_LINES} lines`);
    const found = body.indexOf(LINE_FEED, start);
    const end = found < 0 ? body.length : found;
    try {
      visit(body.subarray(start, end), number);
    } catch (error) {
      const code = error instanceof TrunklineError ? error.code : 'BODY_INVALID';
      throw new TrunklineError(code, `line ${number}: ${(error as Error).message}`);
    }
    start = end + 1;
    if (start - yielded < BATCH_BYTES) continue;
    yielded = start;
    await nextTurn();
  }
}

/** Returns the content of a body that is one message. @throws TrunklineError BODY_INVALID */
export function contentOf(bytes: Uint8Array, json: boolean): PublishedLine {
  const body = json ? withoutByteOrderMark(bytes) : bytes;
  if (json && decodeJson(body) === undefined) throw new TrunklineError('BODY_INVALID', 'the body is empty, not JSON');
  return { body, json };
}

/** The messages of one request. Each is encoded before any is sent, so an invalid line stores nothing. */
export class Publication implements SessionListener {
  /** The sequence number of each message, or null while the message is not known to be stored. */
  readonly sequences: (number | null)[] = [];
  private readonly messages: Uint8Array[] = [];
  /**
   * Number of messages that must be answered before the others are sent. The last of them has an ID derived from the
   * request's, so that a request with a reused ID stores none of its additional lines.
   */
  private leading = 0;
  private sent = 0;
  private sentBytes = 0;
  /** The indexes of the messages that have been stored or refused. */
  private readonly answered = new Set<number>();
  /** Describes the absent home, if the request has had to wait for one. */
  private absence: string | undefined = undefined;
  private refusal: TrunklineError | undefined = undefined;
  /** Set while the request waits for its outcome. */
  private done: ((error: TrunklineError | undefined) => void) | undefined = undefined;

  constructor(
    private readonly session: LocalSession,
    private readonly code: number,
    /** The key of the messages that have none. Fingerprints omit it, so a retry may name the queue in another way. */
    private readonly defaultKey = '',
  ) {}

  /** @throws TrunklineError BODY_INVALID, META_INVALID or MESSAGE_TOO_LARGE. */
  parseMessage(bytes: Uint8Array, json: boolean, meta: Partial<Meta>): void {
    this.add(contentOf(bytes, json), meta);
  }

  /** @throws TrunklineError BODY_INVALID, META_INVALID or MESSAGE_TOO_LARGE. */
  async parseLines(body: Buffer, meta: Partial<Meta>): Promise<void> {
    // Lines with an ID derived from the request's share the fingerprint of the whole request.
    const hash = meta.id === undefined ? undefined : new LinesHash(meta);
    const derived: number[] = [];
    await eachLine(body, (bytes, number) => {
      const line = publishedLine(bytes);
      hash?.add(bytes, line?.attrs);
      if (line === undefined) return;
      const { body: _body, json: _json, remaining: _remaining, ...own } = line;
      if (hash !== undefined && own.id === undefined) {
        derived.push(this.messages.length);
        this.append(line, { ...meta, ...own, id: `${meta.id}:${number}` });
        this.leading ||= this.messages.length;
      } else this.add(line, { ...meta, ...own });
    });
    if (hash === undefined) return;
    const fingerprint = hash.finish();
    for (const index of derived) this.setFingerprint(index, fingerprint);
  }

  /** Adds a message. If it has an ID, it gets the fingerprint of its own content. */
  private add(content: PublishedLine, meta: Partial<Meta>): void {
    const message = this.append(content, meta);
    if (meta.id === undefined) return;
    this.setFingerprint(this.messages.length - 1, messageFingerprint(meta, message.subarray(bodyStart(message, 0))));
  }

  private setFingerprint(index: number, fingerprint: Fingerprint): void {
    const message = this.messages[index]!;
    const hasRoom = message.length + EXTENSION_BYTES <= this.session.maxMessage;
    this.messages[index] = withFingerprint(message, hasRoom ? fingerprint : exactOf(fingerprint));
  }

  /** The remaining times replace those of `meta` only here, because a retry must have the same fingerprint. */
  private append({ body, json, remaining }: PublishedLine, meta: Partial<Meta>): Uint8Array {
    const flags = (json ? Flag.JSON : 0) | (meta.id === undefined ? 0 : Flag.ID);
    const sequence = this.messages.length + 1;
    const header = { type: Type.PUBLISH, code: this.code, line: UNTRACKED_PUBLISHER, sequence, flags };
    const message = this.session.checked(pooledMessage(header, body, { key: this.defaultKey, ...meta, ...remaining }));
    this.messages.push(message);
    this.sequences.push(null);
    return message;
  }

  /** Publishes the messages. Resolves with the first error, or with undefined once all messages are stored. */
  async store(timeoutMs: number): Promise<TrunklineError | undefined> {
    if (this.messages.length === 0) return undefined;
    this.session.listen(this);
    const timeout = () => {
      if (this.absence !== undefined) this.unconfirmed('DISCONNECTED', this.absence);
      else this.unconfirmed('TIMEOUT', `no confirmation within ${timeoutMs} ms`);
    };
    const timer = setTimeout(timeout, timeoutMs).unref();
    const outcome = await new Promise<TrunklineError | undefined>((resolve) => {
      this.done = resolve;
      this.sendAllowed();
    });
    clearTimeout(timer);
    return outcome;
  }

  private sendAllowed(): void {
    const { messages, session } = this;
    const count = this.answered.size < this.leading ? this.leading : messages.length;
    while (this.sent < count && this.sentBytes < session.creditLimit) {
      const batch: Uint8Array[] = [];
      const limit = this.sentBytes + BATCH_BYTES;
      for (; this.sent < count && this.sentBytes < limit; this.sent++) {
        if (this.answered.has(this.sent)) continue;
        batch.push(messages[this.sent]!);
        this.sentBytes += messages[this.sent]!.length;
      }
      if (batch.length > 0) session.send(batch.length === 1 ? batch[0]! : joinBytes(batch));
    }
  }

  control(type: number, batch: Uint8Array, at: number): void {
    if (type === Type.CREDIT) this.sendAllowed();
    else if (type === Type.PUBLISHED) this.confirmed(payload.readPayload(payload.published, batch, at));
    else if (type === Type.AGAIN) this.resend();
    else if (type === Type.NOTICE) {
      const { code, message } = payload.readPayload(payload.notice, batch, at);
      if (code === 'SHUTTING_DOWN') this.absence = message;
      else this.unconfirmed('DISCONNECTED', message);
    }
  }

  /** Sends the unanswered messages to the next home. If any may have been stored, a NOTICE has ended the request. */
  private resend(): void {
    if (this.done === undefined) return;
    const header = { type: Type.AGAIN, code: this.code, line: UNTRACKED_PUBLISHER };
    this.session.send(singleMessage(header, payload.again.encode({})));
    this.sent = 0;
    this.sendAllowed();
  }

  private markAnswered(number: number, count: number): void {
    for (let index = 0; index < count; index++) this.answered.add(number - 1 + index);
  }

  private confirmed({ stored, refused }: payload.Published): void {
    for (let at = 0; at < stored.length; at += 3) {
      const [number, count, sequence] = [stored[at]!, stored[at + 1]!, stored[at + 2]!];
      for (let index = 0; index < count; index++) this.sequences[number - 1 + index] = sequence + index;
      this.markAnswered(number, count);
    }
    for (const { code, message, retryable, first, count } of refused) {
      // A queue answers REFUSED only for a reused ID.
      if (code === 'REFUSED' && first + count - 1 === this.leading) this.messages.length = this.leading;
      this.refusal ??= new TrunklineError(knownCode(code, 'REFUSED'), message || undefined, { retryable });
      this.markAnswered(first, count);
    }
    if (this.answered.size >= this.messages.length) this.finish(this.refusal);
    else this.sendAllowed();
  }

  closed({ code, message, retryable }: TrunklineError): void {
    this.unconfirmed(code, message, retryable);
  }

  private unconfirmed(code: TrunklineError['code'], cause: string, retryable = true): void {
    if (this.done === undefined) return;
    const message = `${cause}; the message may have been stored, so retry with the same id to store it only once`;
    this.finish(new TrunklineError(code, message, { retryable }));
  }

  private finish(error: TrunklineError | undefined): void {
    this.done?.(error);
    this.done = undefined;
  }
}
