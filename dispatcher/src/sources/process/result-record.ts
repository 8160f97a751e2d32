import { hash, hkdfSync } from 'node:crypto';
import { deflateRawSync, inflateRawSync } from 'node:zlib';
import { attempt } from '@trunkline/proto/internal';
import { MAX_RESULTS_DATA, NO_RESULTS, nextVersion, resultsIdOf, type SavedRecord } from '../records.js';
import { decrypt, encrypt } from './cipher.js';

/** @commonLimit Compressed saved results | {bytes} each, {bytes MAX_BYTES} per service | The result is not saved. */
const MAX_RESULT = 128 * 1024;
const MAX_BYTES = (MAX_RESULTS_DATA / 4) * 3;
const NAME_BYTES = 16;
const HEADER_BYTES = NAME_BYTES + 4;
/** The name of the first entry, which has the Unix time in seconds at which each of the others was saved. */
const TIMES = '0'.repeat(2 * NAME_BYTES);
const TIME_BYTES = 4;
const FULL = `the results exceed ${MAX_BYTES} bytes after compression, so a restart polls the further ones again; spread the requests over several services`;

const nameOf = (request: string) => hash('sha256', request).slice(0, 2 * NAME_BYTES);
const keyOf = (secret: string) => new Uint8Array(hkdfSync('sha256', secret, 'trunkline source state', 'result', 32));

interface ResultEvents {
  changed(): void;
  /** Called once per problem. */
  log(level: 'info' | 'warn', problem: string): void;
}

interface Entry {
  readonly bytes: Uint8Array;
  /** The Unix time in ms. */
  readonly savedAt: number;
}

const sizeOf = (entry: Entry | undefined): number => (entry === undefined ? 0 : entry.bytes.length + TIME_BYTES);

function entryOf(name: string, content: Uint8Array): Uint8Array {
  const entry = Buffer.concat([Buffer.alloc(HEADER_BYTES), content]);
  entry.write(name, 'hex');
  entry.writeUInt32BE(content.length, NAME_BYTES);
  return entry;
}

/**
 * The saved results of one service. This is a stored format: each entry has the hash of its request, the length of the
 * rest, and the result, which is compressed and then encrypted with a key of its own.
 */
export class ResultRecord {
  readonly id: string;
  /** Whether the dispatcher that has granted the source has no newer version. */
  isCurrent = false;
  private version = 0;
  /** Undefined after a change, until the record is sent. */
  private data: string | undefined = '';
  /** Oldest first. */
  private readonly entries = new Map<string, Entry>();
  /** Size of the entries and their times. */
  private bytes = HEADER_BYTES;
  private readonly logged = new Set<string>();

  constructor(
    code: number,
    private readonly events: ResultEvents,
  ) {
    this.id = resultsIdOf(code);
  }

  get current(): SavedRecord {
    this.data ??= this.entries.size === 0 ? NO_RESULTS : this.encode().toString('base64url');
    return { id: this.id, version: this.version, data: this.data };
  }

  /** Takes the entries of a newer version. Damage shows when they are read. */
  adopt({ version, data }: SavedRecord): void {
    if (version <= this.version || data === '') return;
    this.version = version;
    this.data = data;
    this.entries.clear();
    this.bytes = HEADER_BYTES;
    let times = Buffer.alloc(0);
    for (let rest = Buffer.from(data, 'base64url'); rest.length >= HEADER_BYTES;) {
      const name = rest.toString('hex', 0, NAME_BYTES);
      const bytes = rest.subarray(0, HEADER_BYTES + rest.readUInt32BE(NAME_BYTES));
      const at = this.entries.size * TIME_BYTES;
      // Release 1 saves no times, but a version is the time of the last change.
      const savedAt = at + TIME_BYTES <= times.length ? 1000 * times.readUInt32BE(at) : version;
      if (name === TIMES) times = bytes.subarray(HEADER_BYTES);
      else this.add(name, { bytes, savedAt });
      rest = rest.subarray(bytes.length);
    }
  }

  has(request: string): boolean {
    return this.entries.has(nameOf(request));
  }

  /** Returns undefined if the result is missing or damaged, or was saved with another secret. */
  get(request: string, secret: string): string | undefined {
    const name = nameOf(request);
    const entry = this.entries.get(name)?.bytes;
    if (entry === undefined) return undefined;
    return attempt(() => inflateRawSync(decrypt(keyOf(secret), name, entry.subarray(HEADER_BYTES))).toString());
  }

  /**
   * Saves a result, if necessary in place of those that are due. Dropping another would cost a poll after a restart, whose
   * result would drop the next.
   * @param date The Unix time in ms that orders the change among those of other runners.
   * @param interval The time after which a result is due, in ms.
   */
  set(request: string, secret: string, text: string, { date, interval }: { date: number; interval: number }): void {
    let compressed: Uint8Array;
    try {
      compressed = deflateRawSync(text, { maxOutputLength: MAX_RESULT });
    } catch {
      this.note('warn', `a result exceeds ${MAX_RESULT} bytes after compression, so a restart polls it again`);
      this.delete(request, date);
      return;
    }
    const name = nameOf(request);
    const entry = { bytes: entryOf(name, encrypt(keyOf(secret), name, compressed)), savedAt: Date.now() };
    let excess = this.bytes + sizeOf(entry) - sizeOf(this.entries.get(name)) - MAX_BYTES;
    const dropped: string[] = [];
    for (const [other, old] of this.entries) {
      if (excess <= 0 || old.savedAt + interval > entry.savedAt) break;
      if (other === name) continue;
      dropped.push(other);
      excess -= sizeOf(old);
    }
    if (excess > 0) {
      this.note('warn', FULL);
      this.delete(request, date);
      return;
    }
    for (const other of dropped) this.remove(other);
    this.add(name, entry);
    this.changed(date);
  }

  delete(request: string, date: number): void {
    if (this.remove(nameOf(request))) this.changed(date);
  }

  deleteOthers(requests: readonly string[], date: number): void {
    const others = new Set(this.entries.keys()).difference(new Set(requests.map(nameOf)));
    for (const name of others) this.remove(name);
    if (others.size > 0) this.changed(date);
  }

  /** Logs a problem once. The text must not vary with the data. */
  note(level: 'info' | 'warn', problem: string): void {
    if (!this.logged.has(problem)) this.events.log(level, problem);
    this.logged.add(problem);
  }

  private encode(): Buffer {
    const entries = [...this.entries.values()];
    const times = Buffer.alloc(entries.length * TIME_BYTES);
    for (const [at, { savedAt }] of entries.entries()) times.writeUInt32BE((savedAt / 1000) >>> 0, at * TIME_BYTES);
    // A full record of release 1 has no room for the times.
    const first = this.bytes <= MAX_BYTES ? [entryOf(TIMES, times)] : [];
    return Buffer.concat([...first, ...entries.map(({ bytes }) => bytes)]);
  }

  private add(name: string, entry: Entry): void {
    this.remove(name);
    this.entries.set(name, entry);
    this.bytes += sizeOf(entry);
  }

  private remove(name: string): boolean {
    this.bytes -= sizeOf(this.entries.get(name));
    return this.entries.delete(name);
  }

  private changed(date: number): void {
    this.version = nextVersion(this.version, date);
    this.data = undefined;
    this.events.changed();
  }
}
