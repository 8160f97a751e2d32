import { writeJson } from '@trunkline/proto/internal';
import type { SourceSetting } from '../source.js';
import type { Fetcher, Page, PolledService } from './fetcher.js';
import { type Origin, type Poll, type Result, validityOf } from './poll.js';
import type { Fit } from './selected.js';

/** The options of a service that affect neither its request nor its selection. */
const UNSEALED = [
  'every',
  'maxProcesses',
  'timeout',
  'retry',
  'retention',
  'name',
  'source',
  'saveResults',
  'maxSavedAge',
  'contractBody',
];
/** A result that is dated further ahead than this has an unknown age, in ms. */
const MAX_CLOCK_SKEW = 60_000;
const UNREADABLE =
  'the request, selection or credentials have changed since a result was saved, or it is damaged, so it is polled again';

/** This is a stored format. */
interface SavedResult {
  /** The Unix time of the response, in ms. */
  readonly date: number;
  /** Null if the request names no date, and missing in the results of release 1. */
  readonly validUntil?: number | null;
  readonly minInterval: number;
  readonly pages: readonly Page[];
  /** Whether a later response has not fitted the service, so that this result is stale at any age. */
  readonly isSuperseded?: boolean;
}

export type RestoredResult = Result & Pick<SavedResult, 'minInterval' | 'isSuperseded'>;

/** Whether a result comes from the saved state, and is too old for the streams of a service. */
export const isExpired = ({ date, isRestored }: Origin, { maxSavedAge }: PolledService): boolean =>
  isRestored && maxSavedAge !== undefined && Date.now() - date > maxSavedAge;

/** Saves and reads the results of one source's polls, for each service that sets `saveResults`. */
export class SavedResults {
  constructor(
    private readonly fetcher: Pick<Fetcher, 'scope' | 'formerScope'>,
    private readonly setting: SourceSetting,
  ) {}

  /** Whether the service has saved results that another runner may have changed. */
  isPending(service: PolledService): boolean {
    const record = this.recordOf(service);
    return record !== undefined && !(record.isCurrent && this.setting.permit.isValid);
  }

  has(poll: Poll, service: PolledService): boolean {
    return this.recordOf(service)?.has(poll.id) === true;
  }

  hasAny(poll: Poll): boolean {
    return [...poll.services.values()].some((service) => this.has(poll, service));
  }

  read(poll: Poll, service: PolledService): RestoredResult | undefined {
    const record = this.recordOf(service);
    if (record === undefined) return undefined;
    const reject = (level: 'info' | 'warn', problem: string) => {
      if (poll.pages === undefined) record.note(level, problem);
      return undefined;
    };
    if (!record.has(poll.id)) return reject('info', 'a request has no saved result, so it is polled');
    const saved = this.open(poll, service);
    if (saved === undefined) return reject('warn', UNREADABLE);
    // Release 1 has saved partial HTTP responses like whole ones.
    const mayBePartial = saved.validUntil === undefined && service.kind === 'http';
    const { date, pages, minInterval, isSuperseded = mayBePartial } = saved;
    const validUntil = saved.validUntil ?? validityOf(service, date);
    const origin = { date, validUntil, scope: this.fetcher.scope, isRestored: true };
    if (date > Date.now() + MAX_CLOCK_SKEW)
      return reject('warn', 'a saved result is dated in the future, so it is polled again; check the clock');
    if (isExpired(origin, service))
      return reject('info', 'a saved result is older than "maxSavedAge", so it is polled again');
    return { pages, minInterval, isSuperseded, origin };
  }

  /**
   * Saves the result of a poll for one service. If a restart must not use any result, this deletes the previous one.
   * @param items What a contract's service saves in place of the pages.
   */
  write(poll: Poll, service: PolledService, fit: Fit, items?: readonly object[]): void {
    const { pages, origin, minInterval } = poll;
    const record = this.recordOf(service);
    if (pages === undefined || origin === undefined || record === undefined) return;
    const set = (result: SavedResult) => {
      const secret = this.secretOf(poll, service, this.fetcher.scope, result.pages[0]?.selectedFor !== undefined);
      const texts = result.pages.map(({ selectedFor: _, ...page }) => page);
      const interval = Math.max(service.every!, minInterval);
      record.set(poll.id, secret, JSON.stringify({ ...result, pages: texts }), { date: this.date, interval });
    };
    const kept = items === undefined ? pages : [{ text: JSON.stringify(items), selectedFor: service }];
    const isOutdated = poll.isInvalidated || origin.scope !== this.fetcher.scope;
    if (fit === 'none' && !isOutdated) {
      const lastGood = this.open(poll, service);
      if (lastGood !== undefined && !lastGood.isSuperseded) set({ ...lastGood, isSuperseded: true });
    } else if (isOutdated || fit === 'ambiguous') record.delete(poll.id, this.date);
    else if (!isExpired(origin, service))
      set({ date: origin.date, validUntil: origin.validUntil, minInterval, pages: kept });
  }

  discard(services: Iterable<PolledService>, id: string): void {
    for (const service of services) this.recordOf(service)?.delete(id, this.date);
  }

  discardOthers(service: PolledService, ids: readonly string[]): void {
    this.recordOf(service)?.deleteOthers(ids, this.date);
  }

  /** Delays an orderly stop or handover until a request whose result will be saved has ended. */
  hold(polls: readonly Poll[], request: Promise<void>): void {
    if (polls.some(({ isSaved }) => isSaved)) this.setting.saved.hold(request);
  }

  /** The changes of a runner that is not active must not outrank those of its successor. */
  private get date(): number {
    return this.setting.permit.isValid ? Date.now() : 0;
  }

  private recordOf({ code }: PolledService) {
    return this.setting.results?.get(code);
  }

  private open(poll: Poll, service: PolledService): SavedResult | undefined {
    const { scope, formerScope } = this.fetcher;
    const get = (each: string | undefined, isSelected = false) =>
      this.recordOf(service)!.get(poll.id, this.secretOf(poll, service, each, isSelected));
    const selected = service.contractBody === undefined ? undefined : get(scope, true);
    if (selected !== undefined) {
      const result: SavedResult = JSON.parse(selected);
      return { ...result, pages: result.pages.map((page) => ({ ...page, selectedFor: service })) };
    }
    const text = get(scope) ?? (formerScope === undefined ? undefined : get(formerScope));
    return text === undefined ? undefined : JSON.parse(text);
  }

  /** @param isSelected Whether the result has the declared fields of the items, which depend on the contract's body. */
  private secretOf({ id }: Poll, service: PolledService, scope: string | undefined, isSelected: boolean): string {
    const options = Object.entries(service).filter(([name, value]) => value !== undefined && !UNSEALED.includes(name));
    const body = isSelected ? [service.contractBody] : [];
    return writeJson([scope, id, options.sort(([a], [b]) => (a < b ? -1 : 1)), ...body])!;
  }
}
