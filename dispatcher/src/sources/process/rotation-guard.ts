import type { SealedRecord } from './sealed-record.js';
import { SourceError } from './source.js';

/** The stored value is the number of rotations that the newest token may have, or `CONSTANT`. */
const NAME = 'rotations';
/** The server has accepted the configured token without replacing it. */
const CONSTANT = 'constant';

const CUT_OFF = 'the node cannot reach NATS, and another node may be using the refresh token';
const UNSTORED =
  'the server may replace the refresh token, and a restart would lose the new one; add "dataDirectory": "data" to the configuration of the dispatcher';
const OUTDATED =
  'another runner has used the refresh token, and has not shared its successor; if that runner is gone, run "trunkline resume-source" with the service code';

/** A token request that was not sent, because it could revoke the grant. */
export class Withheld extends SourceError {}

/** The cluster as a runner sees it through its dispatchers. */
export interface Sharing {
  /** `forgetful` if no dispatcher has a cluster or a data directory. */
  readonly membership: 'none' | 'member' | 'alone' | 'forgetful';
  /** Resolves with whether the sealed version of a record has reached the cluster while its source was granted. */
  share(record: SealedRecord): Promise<boolean>;
  store(records: readonly SealedRecord[]): Promise<void>;
}

/**
 * Announces each use of a refresh token to the cluster before it happens, so that no other node uses the same token,
 * even if this one is cut off before it can share the next (PROTOCOL.md §33.1).
 */
export class RotationGuard {
  /** The Unix time in ms of the last `resume-source`, which cancels all earlier announcements. */
  resumed = 0;

  constructor(private readonly sharing: Sharing) {}

  /**
   * @param rotations Returns the number of rotations of the newest token that this runner has.
   * @throws Withheld
   */
  async spend<T>(record: SealedRecord, rotations: () => number, request: () => Promise<T>): Promise<T> {
    const { sharing } = this;
    const before = rotations();
    const announced = record.get(NAME);
    if (sharing.membership === 'forgetful') throw new Withheld(UNSTORED);
    if (sharing.membership === 'none' || (announced === CONSTANT && before === 0)) return request();
    if (sharing.membership === 'alone') throw new Withheld(CUT_OFF);
    if (Number(announced) > before && record.current.version > this.resumed) throw new Withheld(OUTDATED);
    record.set(NAME, String(before + 1));
    const { version } = record.seal();
    let ifUnchanged = String(before);
    try {
      const isShared = await sharing.share(record);
      if (!isShared || record.current.version !== version || rotations() !== before) throw new Withheld(CUT_OFF);
      const result = await request();
      if (before === 0) ifUnchanged = CONSTANT;
      return result;
    } finally {
      if (record.current.version === version && rotations() === before) {
        record.set(NAME, ifUnchanged);
        // The date of the announcement keeps this version below those of a successor.
        record.seal(version);
        await sharing.store([record]);
      }
    }
  }
}
