import { crc32 } from 'node:zlib';
import type { SerialQueue } from '../core/serial-queue.js';
import { StoreDamage, type StoreSnapshot } from '../queues/storage/store.js';
import { EMPTY_COMMIT, encodeCommit } from './commit-codec.js';
import type { Copy } from './copy.js';
import { encodeJson, HEADER_BYTES, Kind, type Position, type SealPayload } from './entry.js';
import { entrySize, type ReplicationLog } from './log.js';
import type { LogSpace } from './log-space.js';

const READ_BYTES = 1024 * 1024;
const NOTHING = new Uint8Array(0);

/** The parts of the home's store that writing a base needs. */
export interface BaseHost {
  readonly log: ReplicationLog;
  readonly copy: Copy;
  readonly space: LogSpace;
  /** Orders all appends to the log. */
  readonly turns: SerialQueue;
  /** The last sequence number of each stored queue. */
  readonly ends: ReadonlyMap<number, number>;
  position(): Position;
  /** Appends an entry. Call it only within a turn. */
  append(kind: Kind, payload: Uint8Array): Promise<void>;
  /** Repeats an operation until the log is available, or the store has ended. */
  persist(operation: () => Promise<unknown>): Promise<void>;
  /** Stores the current position in the copy. Call it only within a turn. */
  savePosition(): Promise<void>;
  /** Reads from the copy, and ends this node's time as the home if the copy is damaged and can be rebuilt. */
  read(queue: number, from: number, maxBytes: number): Promise<readonly { readonly last: number }[]>;
}

/**
 * Writes the database file into the log, between the commits, and seals it. The entries before the base can then be
 * purged.
 * @throws TrunklineError if the log or the copy fails. The next call deletes the pieces of the unfinished base.
 */
export async function writeBase(host: BaseHost): Promise<void> {
  const { copy, space, turns } = host;
  await purgeUnsealed(host);
  const { pinning } = await turns.run(async () => {
    await host.append(Kind.BEGIN, NOTHING);
    // Request the snapshot before the next commit, so that the database's position is exactly the BEGIN entry.
    host.savePosition().catch(() => {});
    return { pinning: copy.store.snapshot() };
  });
  const snapshot = await pinning;
  const { log, claim, unsealed: begin } = host.position();
  space.baseStarted(snapshot.bytes);
  const sum = await writePieces(host, snapshot).finally(() => snapshot.release());
  await verify(host);
  const seal: SealPayload = { log, begin, claim: claim?.sequence, bytes: snapshot.bytes, sum };
  const { saving } = await turns.run(async () => {
    await host.append(Kind.SEAL, encodeJson(seal));
    return { saving: host.savePosition() };
  });
  await saving;
}

/** Deletes the pieces of a base that this home or an earlier one did not finish. */
export async function purgeUnsealed(host: BaseHost): Promise<void> {
  const { unsealed } = host.position();
  if (unsealed === 0) return;
  // Make sure that the last entry is not among the deleted ones, because a claim starts by reading it.
  await host.turns.run(() => host.append(Kind.COMMIT, encodeCommit(EMPTY_COMMIT)));
  await host.persist(() => host.log.purgeBase(unsealed));
}

/** Returns the CRC-32 of the file. */
async function writePieces(host: BaseHost, snapshot: StoreSnapshot): Promise<number> {
  let sum = 0;
  for (let at = 0; at < snapshot.bytes;) {
    const piece = Buffer.from(await snapshot.read(at, entrySize(host.log) - HEADER_BYTES), 'base64');
    await host.turns.run(() => host.append(Kind.PIECE, piece));
    host.space.pieceWritten(piece.length);
    sum = crc32(piece, sum);
    at += piece.length;
  }
  return sum;
}

/** Reads all chunks, which checks their checksums. A base with a corrupt page must not replace intact entries. */
async function verify(host: BaseHost): Promise<void> {
  for (const [queue, end] of [...host.ends]) {
    for (let next = 1; next <= end;) {
      try {
        next = ((await host.read(queue, next, READ_BYTES)).at(-1)?.last ?? end) + 1;
      } catch (error) {
        // The host reports damage only if the log has no intact version either.
        if (!(error instanceof StoreDamage)) throw error;
        next = Math.max(next, error.damage.last) + 1;
      }
    }
  }
}
