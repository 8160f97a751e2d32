import { isObject } from '../../options/json.js';
import { isClaims } from '../../sources/election.js';
import type { Lease } from '../ports.js';
import { isReplicaStatus } from '../queues/replica.js';
import { isRecordedRanges } from './recorded-codes.js';

/** Validators for the fields of a lease. */
const fields: Readonly<Record<keyof Lease, (value: unknown) => boolean>> = {
  node: isText,
  incarnation: isText,
  duration: isCount,
  acted: isCount,
  term: isCount,
  history: isText,
  share: isCount,
  codes: isRanges,
  silent: isRanges,
  merged: optional(isNamedRanges),
  authorizations: optional(isNamedRanges),
  addresses: isTexts,
  key: isText,
  table: isText,
  access: isText,
  recorded: optional(isRecordedRanges),
  terms: optional(isTerms),
  version: isText,
  commit: optional(isText),
  replica: optional(isReplicaStatus),
  queues: isText,
  sources: isText,
  amqp: (value) => typeof value === 'boolean',
  finishing: isRanges,
  runners: isClaims,
  barriers: isBarriers,
  buffers: isTexts,
};

/** Returns a validator for a field that may be absent. That includes every field that a minor version adds. */
function optional(isValid: (value: unknown) => boolean): (value: unknown) => boolean {
  return (value) => value === undefined || isValid(value);
}

function isText(value: unknown): boolean {
  return typeof value === 'string';
}

function isTexts(value: unknown): boolean {
  return Array.isArray(value) && value.every(isText);
}

function isRanges(value: unknown): boolean {
  return Array.isArray(value) && value.length % 2 === 0 && value.every(isCount);
}

function isNamedRanges(value: unknown): boolean {
  return isObject(value) && Object.values(value).every(isRanges);
}

function isTerms(value: unknown): boolean {
  if (!isObject(value)) return false;
  const { authenticates, homes, placed, unplaced } = value;
  return typeof authenticates === 'boolean' && isTexts(homes) && isRanges(placed) && isRanges(unplaced);
}

function isBarriers(value: unknown): boolean {
  return Array.isArray(value) && value.every((each) => isText(each?.home) && isCount(each.revision));
}

function isCount(value: unknown): boolean {
  return Number.isSafeInteger(value) && (value as number) >= 0;
}

/** Encodes a lease as JSON, so that operators can read it with the NATS command-line tools. */
export function writeLease(lease: Lease): Uint8Array {
  return new TextEncoder().encode(JSON.stringify(lease));
}

/** Decodes a lease and ignores unknown fields. Returns undefined if the bytes are not a valid lease for `node`. */
export function readLease(node: string, bytes: Uint8Array): Lease | undefined {
  try {
    const found = JSON.parse(new TextDecoder('utf-8', { fatal: true }).decode(bytes)) as Record<string, unknown>;
    if (found.node !== node) return undefined;
    const entries = Object.entries(fields).map(([name, isValid]) => {
      if (!isValid(found[name])) throw new TypeError(name);
      return [name, found[name]] as const;
    });
    return Object.fromEntries(entries.filter(([, value]) => value !== undefined)) as unknown as Lease;
  } catch {
    return undefined;
  }
}
