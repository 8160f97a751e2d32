import { isUtf8 } from 'node:buffer';
import { createHash } from 'node:crypto';
import type { IncomingMessage, ServerResponse } from 'node:http';
import { Flag, OFFSET } from '@trunkline/proto/internal';
import type { Found } from '../../protocol/direct-reads.js';
import { isNotModified } from '../etags.js';
import { messageJson } from '../json-lines/index.js';
import type { HttpResponder } from '../responses.js';
import { StreamMessage } from './event-formats.js';
import type { Answer } from './single-answer.js';

/** A media type with optional parameters, in printable ASCII. */
const MEDIA_TYPE = /^[\w!#$&^.+-]{1,127}\/[\w!#$&^.+-]{1,127}( *;[ -~]{0,255})?$/;
/** Bodies up to this size are kept as strings, which Node.js sends in one write with the headers. */
const MAX_TEXT_BYTES = 4096;

export interface AnswerCall {
  readonly request: IncomingMessage;
  readonly response: ServerResponse;
  readonly isValue: boolean;
  /** Whether the request has credentials, so that a shared cache must not store the response. */
  readonly isPrivate: boolean;
  readonly asJson: boolean;
}

/** The HTTP form of a response. */
class Representation {
  readonly type: string;
  /** A string has one character per byte. */
  readonly body: string | Buffer;
  private hash = '';

  /** @throws TrunklineError META_INVALID */
  constructor(message: StreamMessage, asJson: boolean) {
    const { buffer, byteOffset, length } = asJson ? Buffer.from(`${messageJson(message)}\n`) : message.body;
    const bytes = Buffer.from(buffer, byteOffset, length);
    this.type = asJson ? 'application/json' : typeOf(message);
    this.body = length <= MAX_TEXT_BYTES ? bytes.toString('latin1') : bytes;
  }

  /** A hash of the content, so it holds on every node, and says nothing about values that the caller may not see. */
  get etag(): string {
    if (this.hash !== '') return this.hash;
    const hash = createHash('sha256').update(`${this.type}\n`);
    if (typeof this.body === 'string') hash.update(this.body, 'latin1');
    else hash.update(this.body);
    this.hash = `"${hash.digest('base64url').slice(0, 22)}"`;
    return this.hash;
  }
}

function typeOf({ contentType, isJson, body }: StreamMessage): string {
  if (MEDIA_TYPE.test(contentType)) return contentType;
  if (isJson) return 'application/json';
  return isUtf8(body) ? 'text/plain; charset=utf-8' : 'application/octet-stream';
}

/** Sends the results of `value` and `request`. */
export class AnswerResponses {
  private readonly retained = new WeakMap<Uint8Array, Representation>();

  constructor(private readonly responder: HttpResponder) {}

  /** Sends the result of a subscription. */
  send(call: AnswerCall, { message, status }: Answer): void {
    const isStale = status === 'stale';
    if (message === undefined) this.responder.empty(call.response, { 'trunkline-status': isStale ? 'stale' : 'live' });
    else this.write(call, new Representation(message, call.asJson), isStale);
  }

  /** Sends a retained value or a cached answer. */
  sendFound(call: AnswerCall, { message, isStale }: Found): void {
    this.write(call, call.asJson ? jsonOf(message, call.isValue) : this.bodyOf(message), isStale);
  }

  private bodyOf(message: Uint8Array): Representation {
    let known = this.retained.get(message);
    if (known === undefined) {
      known = new Representation(new StreamMessage(message, 0), false);
      this.retained.set(message, known);
    }
    return known;
  }

  private write(call: AnswerCall, content: Representation, isStale: boolean): void {
    const { request, response, isValue, isPrivate } = call;
    const isKnown = isValue && isNotModified(request, content.etag);
    const more = isKnown ? [] : ['content-type', content.type, 'content-length', `${content.body.length}`];
    more.push('trunkline-status', isStale ? 'stale' : 'live');
    if (isValue) more.push('etag', content.etag);
    // Every use of a value is revalidated, so the dispatcher authorizes and counts each caller.
    const headers = this.responder.headerList(
      isValue ? (isPrivate ? 'private, no-cache' : 'no-cache') : 'no-store',
      more,
    );
    this.responder.write(response, isKnown ? 304 : 200, headers, isKnown ? '' : content.body);
  }
}

/** A subscriber receives a retained value as part of a snapshot, which the JSON form shows. */
function jsonOf(message: Uint8Array, isSnapshot: boolean): Representation {
  const copy = new Uint8Array(message);
  if (isSnapshot) copy[OFFSET.flags]! |= Flag.SNAPSHOT;
  return new Representation(new StreamMessage(copy, 0), true);
}
