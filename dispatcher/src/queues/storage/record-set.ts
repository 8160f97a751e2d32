/** The records that a store held at startup. Each module takes out the records that belong to it, by key prefix. */
export interface RecordSet extends Iterable<readonly [key: string, value: Uint8Array]> {
  /** Moves the records whose key starts with `prefix` to a new set. */
  take(prefix: string): RecordSet;
}

/** A record set for a store that keeps its records in a Map. */
export class RecordList implements RecordSet {
  private records: (readonly [key: string, value: Uint8Array])[];

  constructor(records: Iterable<readonly [key: string, value: Uint8Array]> = []) {
    this.records = [...records];
  }

  take(prefix: string): RecordSet {
    const taken = new RecordList(this.records.filter(([key]) => key.startsWith(prefix)));
    this.records = this.records.filter(([key]) => !key.startsWith(prefix));
    return taken;
  }

  [Symbol.iterator](): Iterator<readonly [key: string, value: Uint8Array]> {
    return this.records.values();
  }
}
