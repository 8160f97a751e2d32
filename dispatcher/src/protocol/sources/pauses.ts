import type { Core } from '../../core/core.js';
import { SOURCES_PROVIDER } from '../../sources/definitions.js';
import type { Ledger } from '../../sources/ledger.js';
import { nextVersion } from '../../sources/records.js';
import type { Runner } from './runner.js';
import type { SavedRecords } from './saved-records.js';

/** Prefix of the record whose version rises whenever the pause of a service's source is lifted. */
const LIFTING = 'resumed-';
/** The same for a reset of its budget. */
const RESET = 'reset-';
/** Prefix of the record with the fingerprint of the credentials that the dispatcher's own runner had last. */
const CREDENTIALS = 'credentials-';

/** Lifts the pauses of sources. A lifting is a record, so a node that was down learns of it too (PROTOCOL.md §33.3). */
export class Pauses {
  constructor(
    private readonly core: Core,
    private readonly ledger: Ledger,
    private readonly records: SavedRecords,
    private readonly date: () => number,
  ) {}

  static isLifting(id: string): boolean {
    return id.startsWith(LIFTING) || id.startsWith(RESET);
  }

  /** Returns the remaining duration of the pause of a service's source, in ms. */
  remaining(code: number): number {
    return Math.ceil(this.ledger.pauses(this.core.now()).get(code) ?? 0);
  }

  /** Ends the pause and the lowered pace of a service's source. Resolves with whether all nodes can see that. */
  lift(code: number): Promise<boolean> {
    const id = LIFTING + code;
    this.records.merge({ id, version: nextVersion(this.resumedOf([code]), this.date()), data: '' });
    return this.records.stored(id);
  }

  /** Makes the active runner forget what the service's source has spent. Resolves like `lift`. */
  resetBudget(code: number): Promise<boolean> {
    const id = RESET + code;
    this.records.merge({ id, version: nextVersion(this.resetOf([code]), this.date()), data: '' });
    return this.records.stored(id);
  }

  /** Returns the latest reset of any of the codes, or 0. */
  resetOf(codes: readonly number[]): number {
    return codes.reduce((latest, code) => Math.max(latest, this.records.get(RESET + code)?.version ?? 0), 0);
  }

  /** Returns the latest lifting of any of the codes, or 0. */
  resumedOf(codes: readonly number[]): number {
    const of = (code: number) => Math.max(this.ledger.resumedOf(code), this.records.get(LIFTING + code)?.version ?? 0);
    return codes.reduce((latest, code) => Math.max(latest, of(code)), 0);
  }

  /** Applies each lifting to all codes of its source. */
  apply(sources: readonly { readonly codes: readonly number[] }[]): void {
    for (const { codes } of sources) {
      const resumed = this.resumedOf(codes);
      if (resumed > 0) for (const code of codes) this.ledger.resume(code, resumed);
    }
  }

  /**
   * Lifts the pause of each source whose credentials have changed at a runner. Runners are not compared with each other,
   * because their headers may differ although they share a quota.
   */
  checkCredentials({ candidacies, peer }: Runner): void {
    const isOwn = peer.provider?.address === SOURCES_PROVIDER;
    for (const candidacy of candidacies.values()) {
      const { codes, reported } = candidacy;
      const { credentials = 0 } = reported;
      if (codes.length === 0 || credentials === 0 || credentials === candidacy.credentials) continue;
      const code = codes.reduce((a, b) => Math.min(a, b));
      const id = CREDENTIALS + code;
      const before = candidacy.credentials ?? Number((isOwn && this.records.get(id)?.data) || credentials);
      candidacy.credentials = credentials;
      if (isOwn) this.records.merge({ id, version: 0, data: String(credentials) });
      if (before === credentials || this.remaining(code) === 0) continue;
      this.core.log.info({ source: reported.id }, 'the source has new credentials: lifting its pause');
      void this.lift(code);
    }
  }
}
