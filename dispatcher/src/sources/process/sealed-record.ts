import { hash, hkdfSync } from 'node:crypto';
import { nextVersion, type SavedRecord } from '../records.js';
import { decrypt, encrypt } from './cipher.js';

/** @limit Saved event IDs of a source | {bytes} | The quietest streams restart without `Last-Event-ID`. */
const MAX_BYTES = 16 * 1024;
/** Maximum number of values in memory. */
const MAX_VALUES = 10_000;

const shortName = (name: string) => hash('sha256', name, 'base64url').slice(0, 16);

/** Named values that only the holders of a secret can find and read. This is a stored format. */
export class SealedRecord {
  readonly id: string;
  private readonly key: Uint8Array;
  /** The record as of the last `seal` or `adopt`. */
  current: SavedRecord;
  /** In the order of their last change. */
  private values = new Map<string, string>();
  private isChanged = false;

  constructor(purpose: string, secret: string) {
    const derived = Buffer.from(hkdfSync('sha256', secret, 'trunkline source state', purpose, 48));
    this.id = derived.toString('hex', 0, 16);
    this.key = derived.subarray(16);
    this.current = { id: this.id, version: 0, data: '' };
  }

  get(name: string): string | undefined {
    return this.values.get(shortName(name));
  }

  set(name: string, value: string | undefined): void {
    const { values } = this;
    const key = shortName(name);
    if (values.get(key) === value) return;
    values.delete(key);
    if (value !== undefined) values.set(key, value);
    if (values.size > MAX_VALUES) values.delete(values.keys().next().value!);
    this.isChanged = true;
  }

  /**
   * Makes a new version if a value has changed, and returns the current one.
   * @param date The Unix time in ms that orders the change among those of other runners.
   */
  seal(date = Date.now()): SavedRecord {
    if (!this.isChanged) return this.current;
    this.isChanged = false;
    let room = MAX_BYTES;
    const fits = (entry: [string, string]) => {
      const bytes = Buffer.byteLength(JSON.stringify(entry)) + 1;
      if (bytes > room) return false;
      room -= bytes;
      return true;
    };
    const text = JSON.stringify([...this.values].reverse().filter(fits).reverse());
    const version = nextVersion(this.current.version, date);
    const data = encrypt(this.key, String(version), Buffer.from(text));
    this.current = { id: this.id, version, data: data.toString('base64url') };
    return this.current;
  }

  /** Takes the values of a newer version. Returns false if it is damaged, in which case the known values stay. */
  adopt({ version, data }: SavedRecord): boolean {
    if (version <= this.current.version || data === '') return true;
    this.current = { id: this.id, version, data };
    try {
      const text = decrypt(this.key, String(version), Buffer.from(data, 'base64url'));
      this.values = new Map(JSON.parse(text.toString()));
      this.isChanged = false;
      return true;
    } catch {
      this.isChanged = this.values.size > 0;
      return false;
    }
  }
}
