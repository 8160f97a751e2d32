// Computes the fingerprints of posts. They are stored and compared across releases, so the hashed bytes must not change.
import { createHash, type Hash } from 'node:crypto';
import { encodeMeta, type Meta } from '@trunkline/proto/internal';
import { type Fingerprint, fingerprintOf } from '../../queues/publish/fingerprint.js';
import { eachField } from '../json-lines/message-json.js';

const TRACE_FIELDS = ['traceparent', 'tracestate'];

const hasTrace = (attrs: Meta['attrs']): boolean => TRACE_FIELDS.some((name) => attrs[name] !== undefined);

/** Starts the hash of a request's or message's content. It omits the TTL and delay, which a retry may recompute. */
function contentHash({ key = '', tag = '', attrs = {}, contentType = '' }: Partial<Meta>): Hash {
  const meta = encodeMeta({ key, tag, attrs, contentType });
  return createHash('sha256').update(`${meta.length}:`).update(meta);
}

const digestOf = (hash: Hash): number => hash.digest().readUInt32BE() || 1;

export function messageFingerprint(meta: Partial<Meta>, body: Uint8Array): Fingerprint {
  const exact = digestOf(contentHash(meta).update(body));
  if (!meta.attrs || !hasTrace(meta.attrs)) return exact;
  const attrs = Object.fromEntries(Object.entries(meta.attrs).filter(([name]) => !TRACE_FIELDS.includes(name)));
  return fingerprintOf(exact, digestOf(contentHash({ ...meta, attrs }).update(body)));
}

/** Hashes the text of a whole NDJSON request. */
export class LinesHash {
  private readonly exact: Hash;
  /** Exists from the first line at which the two differ. */
  private untraced: Hash | undefined = undefined;

  constructor(meta: Partial<Meta>) {
    this.exact = contentHash(meta);
  }

  add(line: Uint8Array, attrs: Meta['attrs'] | undefined): void {
    // Outside a span, a client's trace context is an empty object.
    const isTraced = attrs && (hasTrace(attrs) || Object.keys(attrs).length === 0);
    if (isTraced) this.untraced ??= this.exact.copy();
    this.untraced?.update(isTraced ? withoutTrace(Buffer.from(line).toString()) : line).update('\n');
    this.exact.update(line).update('\n');
  }

  finish(): Fingerprint {
    return fingerprintOf(digestOf(this.exact), this.untraced && digestOf(this.untraced));
  }
}

/** Returns a line as its sender would have written it without a trace context. */
function withoutTrace(line: string): string {
  return mapFields(line, (field, value) => {
    if (field !== 'attrs' || !value.trimStart().startsWith('{')) return value;
    const rest = mapFields(value, (name, text) => (TRACE_FIELDS.includes(name) ? undefined : text));
    return rest.includes('"') ? rest : undefined;
  });
}

/** Replaces the values in the text of a JSON object, removes the fields that get none, and keeps the formatting. */
function mapFields(object: string, map: (name: string, value: string) => string | undefined): string {
  const first = object.indexOf('"');
  if (first < 0) return object;
  const kept: string[] = [];
  let next = first;
  eachField(object, (name, start, end) => {
    const value = map(name, object.slice(start, end));
    if (value !== undefined) kept.push(object.slice(next, start) + value);
    next = end + 1;
  });
  const last = object.slice(0, next - 1).trimEnd().length;
  return object.slice(0, first) + kept.join(',').trim() + object.slice(last);
}
