// The format of log entries and of a copy's position. docs/internals/replication.md specifies both.

import { crc32 } from 'node:zlib';
import { TrunklineError } from '@trunkline/proto/errors';
import type { Claim } from '../cluster/queues/replica.js';
import type { StoredEntry } from './log.js';

/**
 * Version of the log format. Increment it when older releases can no longer read an entry, and with the store format,
 * because a node with an empty copy takes its records from the log. Format 2 has the records of store format 5.
 */
export const LOG_FORMAT = 2;
export const HEADER_BYTES = 12;
const SUM_AT = 8;

export const Kind = { CLAIM: 1, PART: 2, COMMIT: 3, BEGIN: 4, PIECE: 5, SEAL: 6 } as const;
export type Kind = (typeof Kind)[keyof typeof Kind];

export interface Entry extends StoredEntry {
  readonly kind: Kind;
  /** Sequence of the preceding entry of the chain, which consists of all entries except pieces. */
  readonly previous: number;
  readonly sum: number;
  readonly payload: Uint8Array;
}

export interface ClaimPayload {
  /** Random ID of the log, chosen by its first claim. */
  readonly log: string;
  readonly node: string;
  readonly run: string;
  /** Whether the log starts from an existing store, which the first base will contain. */
  readonly importing: boolean;
}

export interface SealPayload {
  readonly log: string;
  /** Sequence of the base's BEGIN entry. */
  readonly begin: number;
  /** Sequence of the claim of the home that wrote the base. Missing in a seal of 1.0.0. */
  readonly claim?: number | undefined;
  /** Size and CRC-32 of the database file. */
  readonly bytes: number;
  readonly sum: number;
}

/** What a reader knows after it has read the chain up to one entry. Each copy stores its position with every commit. */
export interface Position {
  /** ID of the log. Empty for a copy that has read nothing. */
  readonly log: string;
  /** Sequence and checksum of the entry. */
  readonly sequence: number;
  readonly sum: number;
  readonly claim: Claim | undefined;
  /** Whether the log still lacks the contents of a store that is being moved in. */
  readonly importing: boolean;
  /** BEGIN entries of the newest complete base, and of a later base without a seal. 0 if there is none. */
  readonly sealed: number;
  readonly unsealed: number;
}

export const START: Position = {
  log: '',
  sequence: 0,
  sum: 0,
  claim: undefined,
  importing: false,
  sealed: 0,
  unsealed: 0,
};

export const damaged = (message: string): TrunklineError => new TrunklineError('STORE_DAMAGED', message);

const bufferOf = ({ buffer, byteOffset, byteLength }: Uint8Array) => Buffer.from(buffer, byteOffset, byteLength);

export const encodeJson = (value: object): Uint8Array => Buffer.from(JSON.stringify(value));

/** @throws TrunklineError STORE_DAMAGED if the bytes are not JSON. */
export function decodeJson<T>(bytes: Uint8Array): T {
  try {
    return JSON.parse(bufferOf(bytes).toString()) as T;
  } catch {
    throw damaged('an entry of the log cannot be decoded');
  }
}

function checksum(bytes: Uint8Array, previousSum: number): number {
  return crc32(bytes.subarray(HEADER_BYTES), crc32(bytes.subarray(0, SUM_AT), previousSum));
}

/** Encodes the entry that follows a position. */
export function encodeEntry(after: Position, kind: Kind, payload: Uint8Array): Uint8Array {
  const bytes = Buffer.allocUnsafe(HEADER_BYTES + payload.length);
  bytes[0] = LOG_FORMAT;
  bytes[1] = kind;
  bytes.writeUIntLE(after.sequence, 2, 6);
  bytes.set(payload, HEADER_BYTES);
  bytes.writeUInt32LE(checksum(bytes, after.sum), SUM_AT);
  return bytes;
}

/** @throws TrunklineError STORE_DAMAGED if the entry is malformed, or STORE_FAILED if it has a newer format. */
export function decodeEntry({ sequence, bytes }: StoredEntry): Entry {
  const [format = 0, kind = 0] = bytes;
  if (format > LOG_FORMAT) {
    const message = `entry ${sequence} of the log has format ${format}, but this version supports formats up to ${LOG_FORMAT}`;
    throw new TrunklineError('STORE_FAILED', message);
  }
  if (bytes.length < HEADER_BYTES || format === 0 || kind < Kind.CLAIM || kind > Kind.SEAL)
    throw damaged(`entry ${sequence} of the log is malformed`);
  const header = bufferOf(bytes);
  const [previous, sum] = [header.readUIntLE(2, 6), header.readUInt32LE(SUM_AT)];
  return { sequence, bytes, kind: kind as Kind, previous, sum, payload: bytes.subarray(HEADER_BYTES) };
}

/** Whether an entry is intact and directly follows a position. */
export function continues(at: Pick<Position, 'sequence' | 'sum'>, { previous, sum, bytes }: Entry): boolean {
  return previous === at.sequence && sum === checksum(bytes, at.sum);
}

/** Returns the position after an entry that continues `at`. */
export function advance(at: Position, { sequence, sum, kind, payload }: Entry): Position {
  if (kind === Kind.PIECE) return at;
  const next = { ...at, sequence, sum };
  if (kind === Kind.BEGIN) return { ...next, unsealed: sequence };
  if (kind === Kind.SEAL) return { ...next, importing: false, sealed: at.unsealed, unsealed: 0 };
  if (kind !== Kind.CLAIM) return next;
  const { log, node, run, importing } = decodeJson<ClaimPayload>(payload);
  return { ...next, log, importing, claim: { sequence, node, run } };
}
