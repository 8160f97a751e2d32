import { chownSync, existsSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { TrunklineError } from '@trunkline/proto';
import type { BucketVisit } from '../cluster/nats/bucket-visit.js';
import { JsonDocument } from '../config/document.js';
import { readBytes, readConfiguration, readDataDirectory } from '../config/load.js';
import { asDictionary, asList } from '../options/json.js';
import type { SavedRecord } from '../sources/records.js';
import { SqliteStore, storeFiles } from '../stores/index.js';
import { readState, stateFileOf, trialFileOf, writeState } from './source-state-file.js';

const inUse = (user: string) => new Error(`${user} is using it; subscribe with "trunkline sub" instead`);

/**
 * Lends the refresh token of a dispatcher to `trunkline sources --try`. A server may revoke the whole grant when a token
 * is used twice, so a trial must be the token's only user, and must be able to pass its successor on.
 */
export class TrialRecords {
  private directory = '';
  private bucket: BucketVisit | undefined = undefined;

  /**
   * @param file The configuration file, which has a service with this code.
   * @param name The name of the service, which identifies its entry if a contract has the code.
   */
  constructor(
    private readonly file: string,
    private readonly code: number,
    private readonly name?: string,
  ) {}

  /**
   * Returns the newest version of a record.
   * @throws Error with the reason why the trial must not use the token.
   */
  async borrow(id: string): Promise<SavedRecord> {
    await this.open();
    const { directory, bucket } = this;
    const state = readState(stateFileOf(directory));
    const stored = state?.records.find((record) => record.id === id);
    const shared = bucket?.records.get(id);
    // Another node may have a newer token on its disk, even while the cluster is down.
    if ((stored !== undefined && state!.cluster) || (shared !== undefined && bucket!.nodes.size > 0))
      throw inUse('the cluster');
    if (stored !== undefined && (await isLocked(directory))) throw inUse('a running dispatcher');
    let newest: SavedRecord = { id, version: 0, data: '' };
    for (const record of [stored, shared, ...(readState(trialFileOf(directory, id))?.records ?? [])])
      if (record?.id === id && record.version > newest.version) newest = record;
    // It would be too late to find out after the token request that the directory is not writable.
    await this.write(newest);
    return newest;
  }

  /** @throws Error if the record cannot be left for the dispatcher. */
  async store(record: SavedRecord): Promise<void> {
    await Promise.all([this.write(record), this.bucket?.put(record)]);
  }

  async close(): Promise<void> {
    await this.bucket?.close();
  }

  private async open(): Promise<void> {
    const { file, code, name } = this;
    const directory = await readDataDirectory(file);
    if (directory === undefined) throw new Error('set "dataDirectory", where the trial can leave the next token');
    this.directory = directory;
    const { cluster, services } = asDictionary(new JsonDocument(await readBytes(file)).value);
    if (cluster !== undefined) {
      const { configuration } = await readConfiguration(file);
      this.bucket = new (await import('../cluster/nats/bucket-visit.js')).BucketVisit(configuration.cluster!);
      return this.bucket.load();
    }
    // The file of an external runner names a directory on another machine.
    const service = asList(services)
      .map(asDictionary)
      .find((each) => (each.code === undefined ? each.name === name : each.code === code));
    if (service?.providers !== undefined && !hasStore(directory))
      throw new Error(
        `no dispatcher has used ${directory}; run the trial on the dispatcher's machine, after its first start`,
      );
  }

  private async write(record: SavedRecord): Promise<void> {
    const file = trialFileOf(this.directory, record.id);
    await writeState(file, { cluster: false, records: [record] });
    if (process.getuid?.() !== 0) return;
    const { uid, gid } = statSync(this.directory);
    chownSync(file, uid, gid);
  }
}

const hasStore = (directory: string) => existsSync(join(directory, storeFiles[0]));

async function isLocked(directory: string): Promise<boolean> {
  if (!hasStore(directory)) return false;
  const store = new SqliteStore({ directory, readOnly: true });
  try {
    await store.open();
    return false;
  } catch (error) {
    return error instanceof TrunklineError && error.code === 'STORE_LOCKED';
  } finally {
    await store.close();
  }
}
