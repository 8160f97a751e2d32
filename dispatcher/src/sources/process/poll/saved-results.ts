import { writeJson } from '@trunkline/proto';
import type { SourceSetting } from '../source.js';
import { type Fetcher, isProvisional, type Page, type PolledService } from './fetcher.js';
import type { Poll } from './poll.js';

/** The options of a service that affect neither its request nor its selection. */
const UNSEALED = ['every', 'maxProcesses', 'timeout', 'retry', 'retention', 'name', 'source', 'saveResults'];
/** A result that is dated further ahead than this has an unknown age, in ms. */
const MAX_CLOCK_SKEW = 60_000;

/** This is a stored format. */
export interface SavedResult {
  /** The Unix time of the response, in ms. */
  readonly date: number;
  readonly minInterval: number;
  readonly pages: readonly Page[];
}

export type ResultSetting = Pick<SourceSetting, 'results' | 'permit' | 'saved'>;

/** Saves and reads the results of one source's polls, for each service that sets `saveResults`. */
export class SavedResults {
  constructor(
    private readonly fetcher: Pick<Fetcher, 'scope'>,
    private readonly setting: ResultSetting | undefined,
  ) {}

  /** Whether the service has saved results that another runner may have changed. */
  isPending(service: PolledService): boolean {
    const record = this.recordOf(service);
    return record !== undefined && !(record.isCurrent && this.setting!.permit.isValid);
  }

  has(poll: Poll, service: PolledService): boolean {
    return this.recordOf(service)?.has(poll.id) === true;
  }

  read(poll: Poll, service: PolledService): SavedResult | undefined {
    const record = this.recordOf(service);
    const text = record?.get(poll.id, this.secretOf(poll, service));
    const result: SavedResult | undefined = text === undefined ? undefined : JSON.parse(text);
    if (result !== undefined && result.date <= Date.now() + MAX_CLOCK_SKEW) return result;
    if (poll.pages !== undefined) return undefined;
    if (record?.has(poll.id))
      record.note('warn', 'a result is damaged, or its configuration or the clock has changed, so it is polled again');
    else record?.note('info', 'a request has no saved result, so it is polled');
    return undefined;
  }

  /** Saves the result of a poll. If a restart should fetch it again, this deletes the previous one instead. */
  write(poll: Poll, services: Iterable<PolledService> = poll.services.values()): void {
    const { pages, origin, minInterval } = poll;
    if (pages === undefined || origin === undefined) return;
    for (const service of services) {
      const record = this.recordOf(service);
      if (record === undefined) continue;
      const isOutdated = poll.isInvalidated || origin.scope !== this.fetcher.scope;
      const isMisfit = [...poll.readers].some((each) => each.service === service && each.state.mismatch !== undefined);
      const result: SavedResult = { date: origin.date, minInterval, pages };
      if (isOutdated || isMisfit || pages.some(isProvisional)) record.delete(poll.id, this.date);
      else record.set(poll.id, this.secretOf(poll, service), JSON.stringify(result), this.date);
    }
  }

  /** Deletes the result of one poll, or all results of the services. */
  discard(services: Iterable<PolledService>, id?: string): void {
    for (const service of services) this.recordOf(service)?.delete(id, this.date);
  }

  /** Delays an orderly stop or handover until a request whose result will be saved has ended. */
  hold(polls: readonly Poll[], request: Promise<void>): void {
    const isSaved = ({ services }: Poll) => [...services.values()].some(({ saveResults }) => saveResults);
    if (polls.some(isSaved)) this.setting?.saved.hold?.(request);
  }

  /** The changes of a runner that is not active must not outrank those of its successor. */
  private get date(): number {
    return this.setting!.permit.isValid ? Date.now() : 0;
  }

  private recordOf({ code }: PolledService) {
    return this.setting?.results?.get(code);
  }

  private secretOf({ id }: Poll, service: PolledService): string {
    const options = Object.entries(service).filter(([name, value]) => value !== undefined && !UNSEALED.includes(name));
    return writeJson([this.fetcher.scope, id, options.sort(([a], [b]) => (a < b ? -1 : 1))])!;
  }
}
