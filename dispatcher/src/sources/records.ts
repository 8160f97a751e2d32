// What dispatchers keep for sources. They cannot read the records of runners, which are encrypted.

/** Maximum length of a record's data, in characters. */
const MAX_RECORD_DATA = 24 * 1024;
/** The same for the record with the poll results of a service. */
export const MAX_RESULTS_DATA = 256 * 1024;
/** The data of such a record without any result. Empty data would mean that a message has left it out. */
export const NO_RESULTS = '-';

export const resultsIdOf = (code: number): string => `results_${code}`;
export const isResultsId = (id: string): boolean => /^results_\d{1,10}$/.test(id);

/** A value of which the highest version wins. Version 0 notes only that a runner has asked for the record. */
export interface SavedRecord {
  readonly id: string;
  readonly version: number;
  readonly data: string;
}

/** The place where one dispatcher keeps its records across restarts. */
export interface RecordFile {
  read(): SavedRecord[];
  /** Returns a record that `trunkline sources --try` has left. */
  readTrial(id: string): SavedRecord | undefined;
  /** Replaces the contents, and resolves when they are on disk. */
  write(records: readonly SavedRecord[]): Promise<void>;
}

export interface RecordEvents {
  /** Called for every record that is read or written, also by this node. */
  onRecord(record: SavedRecord): void;
  /** Called when all existing records have been reported, at the start and again after `onReset`. */
  onComplete(): void;
  /** Called when records may have been lost. */
  onReset(): void;
}

/** The place where the nodes of a cluster share their records. */
export interface RecordBucket {
  watch(events: RecordEvents): void;
  put(record: SavedRecord): Promise<void>;
  /** Whether the bucket may soon drop the record to make room. */
  isOld?(id: string): boolean;
}

/** Returns the version that follows another. The date orders the versions of writers that did not know of each other. */
export const nextVersion = (version: number, date: number): number => Math.max(version + 1, Math.floor(date));

export function isRecord(value: unknown): value is SavedRecord {
  const { id, version, data } = (value ?? {}) as Partial<SavedRecord>;
  const hasId = typeof id === 'string' && (/^[a-z\d-]{1,32}$/.test(id) || isResultsId(id));
  const limit = hasId && isResultsId(id) ? MAX_RESULTS_DATA : MAX_RECORD_DATA;
  const hasData = typeof data === 'string' && data.length <= limit && /^[\w-]*$/.test(data);
  return hasId && hasData && Number.isSafeInteger(version) && version! >= 0;
}
