import { isUtf8 } from 'node:buffer';
import { Flag, messageKey, payload, readU32, TrunklineError, Type } from '@trunkline/proto';
import { messageJson } from '../json-lines/index.js';
import { endingOf, isSuccess, refusalOf } from './errors.js';
import { StreamMessage } from './event-formats.js';
import type { LocalSession, SessionListener } from './local-session.js';

/** A media type with optional parameters, in printable ASCII. */
const MEDIA_TYPE = /^[\w!#$&^.+-]{1,127}\/[\w!#$&^.+-]{1,127}( *;[ -~]{0,255})?$/;

export interface Answer {
  /** Undefined if the stream completed without a response. */
  readonly message: StreamMessage | undefined;
  readonly status: string;
}

/**
 * Waits for the one response that answers a call:
 * - `value`: the newest retained response, or else the first live response.
 * - `request`: the final response, or the last response of a stream that ends successfully.
 */
export class SingleAnswer implements SessionListener {
  private last: StreamMessage | undefined = undefined;
  private status = 'pending';
  /** Explains a timeout. */
  private reason: string;
  private readonly timer: NodeJS.Timeout;
  private resolve!: (answer: Answer) => void;
  private reject!: (error: TrunklineError) => void;
  private isSettled = false;
  readonly result = new Promise<Answer>((resolve, reject) => {
    this.resolve = resolve;
    this.reject = reject;
  });

  constructor(
    private readonly session: LocalSession,
    private readonly verb: 'value' | 'request',
    private readonly code: number,
    timeoutMs: number,
  ) {
    session.listen(this);
    this.reason = `the provider of service ${code} has not responded`;
    this.timer = setTimeout(() => {
      const message = `no ${verb === 'value' ? 'value' : 'final response'} within ${timeoutMs} ms: ${this.reason}`;
      this.closed(new TrunklineError('TIMEOUT', message, { retryable: true }));
    }, timeoutMs).unref();
  }

  control(type: number, batch: Uint8Array, at: number): void {
    if (type === Type.ACCEPTED) {
      const { status, reason = '' } = payload.readPayload(payload.accepted, batch, at);
      this.setStatus(status, reason);
    } else if (type === Type.STATUS) {
      const { state, reason } = payload.readPayload(payload.status, batch, at);
      this.setStatus(state, reason);
    } else if (type === Type.NOTICE) this.reason = payload.readPayload(payload.notice, batch, at).message;
    else if (type === Type.REFUSED) this.closed(refusalOf(batch, at));
    else if (type === Type.END) {
      const ending = endingOf(batch, at);
      if (isSuccess(ending)) this.answer();
      else this.closed(ending);
    }
  }

  private setStatus(status: string, reason: string): void {
    this.status = status;
    this.reason =
      status === 'stale'
        ? `the stream of service ${this.code} is stale: ${reason}`
        : `the provider of service ${this.code} accepted the request but sent none`;
  }

  data(batch: Uint8Array, start: number, end: number): void {
    for (let at = start; at < end && !this.isSettled; at += readU32(batch, at)) {
      const message = new StreamMessage(batch, at);
      if (this.verb === 'value') this.takeValue(message);
      else {
        this.last = message;
        if (message.final) this.answer();
      }
    }
    this.session.consume(end - start);
  }

  private takeValue(message: StreamMessage): void {
    const isMarker = (message.flags & Flag.SNAPSHOT_END) !== 0;
    const { last } = this;
    if (!message.removed && !isMarker) this.last = message;
    else if (!isMarker && last !== undefined && keyOf(last) === keyOf(message)) this.last = undefined;
    if (this.last !== undefined && (isMarker || !message.snapshot)) this.answer();
  }

  private answer(): void {
    this.settle();
    this.resolve({ message: this.last, status: this.status });
  }

  closed(reason: TrunklineError): void {
    this.settle();
    this.reject(reason);
  }

  private settle(): void {
    this.isSettled = true;
    clearTimeout(this.timer);
  }
}

const keyOf = ({ batch, at }: StreamMessage): string => messageKey(batch, at);

/**
 * Returns the content type and body of the HTTP response for a message.
 * @throws TrunklineError META_INVALID
 */
export function contentOf(message: StreamMessage, asJson: boolean): readonly [string, string | Uint8Array] {
  if (asJson) return ['application/json', `${messageJson(message)}\n`];
  const { contentType, isJson, body } = message;
  if (MEDIA_TYPE.test(contentType)) return [contentType, body];
  if (isJson) return ['application/json', body];
  return [isUtf8(body) ? 'text/plain; charset=utf-8' : 'application/octet-stream', body];
}
