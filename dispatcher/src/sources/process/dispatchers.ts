import { randomBytes } from 'node:crypto';
import { NO_LINE, NO_SERVICE, OFFSET, payload, readU32, type Session, Type, Waiters } from '@trunkline/proto/internal';
import type { Subscription } from '@trunkline/publisher';
import type { Grants } from './permit.js';
import type { ResultRecord } from './result-record.js';
import type { Sharing } from './rotation-guard.js';
import type { SavedBudget } from './saved-budget.js';
import type { SealedRecord } from './sealed-record.js';
import { type SourceContext, SourceError, Timeout, withTimeout } from './source.js';
import type { StoredState } from './stored-state.js';

/** Longest interval between two reports, in ms. */
const REPORT_EVERY = 1000;
/** Number of reports within the validity of a grant. */
const RENEWALS = 4;
/** Minimum time between two versions of the values that change all the time, in ms. A regular report always has one. */
const SEAL_EVERY = 900;
/** Time for which new poll results are collected for one report, in ms. */
const RESULTS_WITHIN = 50;
/** @limit Wait for a record to be stored, or for a request before a handover | {ms} | The runner continues. */
const STORE_WITHIN = 3000;

/** What the dispatchers give to one source. */
export interface Stake {
  readonly grants: Grants;
  readonly saved: StoredState;
  readonly savedBudget: SavedBudget;
  /** By service code. */
  readonly results: Map<number, ResultRecord>;
}

/** The runner as its sessions see it. */
export interface Reporter {
  report(): Pick<payload.SourceReport, 'sources' | 'claims'>;
  /** By the ID of each source's claim. */
  readonly stakes: ReadonlyMap<string, Stake>;
  demanded(subscription: Subscription, demand: payload.Demand): void;
  /** Called with the latest lifting of a source's pause, in every answer. */
  resume(id: string, resumed: number): void;
  /** Called after every valid grant, with the latest reset of the source's budget. */
  granted(id: string, reset?: number): void;
  invalidate(code: number, invalidation: payload.Invalidation): void;
}

/** What the runner knows of one dispatcher. */
class Link {
  /** The number of answers that it has sent. */
  answers = 0;
  /** The numbers of the answer that is being applied, and of those that ended a grant whose state is not stored yet. */
  readonly unconfirmed = new Set<number>();
  /** Its versions of the records, as of the last answer. */
  records = new Map<string, Pick<payload.SavedRecord, 'version' | 'stored'>>();
  /** The records of the sources that it has granted. */
  granted: readonly payload.SavedRecord[] = [];
  membership: Sharing['membership'] = 'forgetful';
}

/** Reports a runner's sources and their state to its dispatchers, and receives their grants (PROTOCOL.md §30). */
export class Dispatchers implements Sharing {
  /** As of the last answer, so it still applies while no dispatcher is connected. */
  membership: Sharing['membership'] = 'none';
  private readonly runner = randomBytes(8).toString('hex');
  private readonly links = new Map<Session, Link>();
  private readonly nextReport: Timeout;
  private readonly resultsReport: Timeout;
  /** Resolved after each answer and each lost session. */
  private readonly news = new Waiters();
  private interval = REPORT_EVERY;
  private sealedAt = Number.NEGATIVE_INFINITY;
  private state: 'running' | 'saving' | 'closed' = 'running';

  constructor(
    private readonly context: SourceContext,
    private readonly reporter: Reporter,
  ) {
    this.resultsReport = new Timeout(context.timers, () => this.report());
    this.nextReport = new Timeout(context.timers, () => this.report());
  }

  opened(session: Session): void {
    this.links.set(session, new Link());
    this.report();
  }

  lost(session: Session): void {
    this.links.delete(session);
    for (const { grants } of this.reporter.stakes.values()) grants.set(session, undefined);
    this.news.resolve();
  }

  status(session: Session, batch: Uint8Array, at: number, subscription: Subscription | undefined): void {
    const code = readU32(batch, at + OFFSET.code);
    if (code === NO_SERVICE) this.answered(session, batch, at);
    else if (readU32(batch, at + OFFSET.line) === NO_LINE) {
      const invalidation = session.decode(payload.invalidation, batch, at);
      if (invalidation !== undefined) this.reporter.invalidate(code, invalidation);
    } else if (subscription !== undefined) {
      const demand = session.decode(payload.demand, batch, at);
      if (demand !== undefined) this.reporter.demanded(subscription, demand);
    }
  }

  reportSoon(): void {
    this.nextReport.start(0);
  }

  resultsChanged(): void {
    if (!this.resultsReport.active) this.resultsReport.start(RESULTS_WITHIN);
  }

  report(): void {
    const { runner, state, reporter } = this;
    const time = Math.floor(this.context.clock.now());
    if (time - this.sealedAt >= SEAL_EVERY) {
      this.sealedAt = time;
      for (const { saved } of reporter.stakes.values()) for (const record of saved.records) record.seal();
    }
    const { sources, claims: all } = reporter.report();
    for (const [session, link] of this.links) {
      const claims = this.withRecords(all, link, session);
      const answers = Math.min(link.answers + 1, ...link.unconfirmed) - 1;
      const closing = state === 'closed';
      const election = { runner, claims, time, answers, closing };
      const bytes = payload.sourceReport.encode({ ...election, sources });
      const fits = bytes.length < session.peerMaxMessage / 2;
      session.send({ type: Type.STATUS, code: NO_SERVICE }, fits ? bytes : payload.sourceReport.encode(election));
    }
    this.nextReport.start(this.interval);
  }

  /** Stops all sources, has their state stored, and tells the dispatchers what is left of each budget. */
  async close(): Promise<void> {
    const stakes = [...this.reporter.stakes.values()];
    this.state = 'saving';
    for (const { grants, savedBudget } of stakes) {
      if (grants.isValid) savedBudget.release();
      grants.suspend();
    }
    await this.settle(stakes);
    this.state = 'closed';
    this.report();
  }

  /** Whether a dispatcher has stored the sealed version of a record, or none has answered for that record. */
  hasStored({ current: { id, version } }: SealedRecord): boolean {
    const copies = [...this.links.values()].flatMap(({ records }) => records.get(id) ?? []);
    return copies.length === 0 || copies.some(({ stored }) => stored >= version);
  }

  /** Resolves when a dispatcher has stored the current values of the records, or when none does. */
  store(records: readonly SealedRecord[], results: readonly ResultRecord[] = []): Promise<void> {
    const wanted = records.map((record) => record.seal());
    return this.answeredUntil(() => {
      const links = [...this.links.values()];
      const isStoredAt = ({ records }: Link) =>
        wanted.every(({ id, version }) => (records.get(id)?.stored ?? 0) >= version) &&
        results.every(({ current: { id, version } }) => (records.get(id)?.stored ?? version) >= version);
      return links.length === 0 || links.some(isStoredAt);
    });
  }

  async share({ current: { id, version } }: SealedRecord): Promise<boolean> {
    const isShared = () =>
      [...this.links.values()].some(({ granted }) => granted.some((each) => each.id === id && each.shared === version));
    await this.answeredUntil(isShared);
    return isShared();
  }

  private answeredUntil(isDone: () => boolean): Promise<void> {
    if (isDone()) return Promise.resolve();
    this.reportSoon();
    return this.inTime(async (signal) => {
      while (!isDone()) await this.news.wait(signal);
    });
  }

  /** Resolves when the sources cannot save any more values, and the last ones are stored. */
  private settle(stakes: readonly Stake[]): Promise<void> {
    return this.inTime(async () => {
      await Promise.all(stakes.map(({ saved }) => saved.idle()));
      const records = stakes.flatMap(({ saved }) => saved.records);
      const results = stakes.flatMap((stake) => [...stake.results.values()]);
      await this.store(records, results);
    });
  }

  /** Resolves when the task ends or its time is up, because a dispatcher that does not answer must not block a source. */
  private inTime(task: (signal: AbortSignal) => Promise<void>): Promise<void> {
    return withTimeout({ timers: this.context.timers, ms: STORE_WITHIN, what: 'no answer' }, task).catch((error) => {
      if (!(error instanceof SourceError)) throw error;
    });
  }

  /** Adds the version of each record, and its data if the dispatcher is behind. The next reports have what does not fit. */
  private withRecords(claims: readonly payload.SourceClaim[], link: Link, session: Session): payload.SourceClaim[] {
    let room = session.peerMaxMessage / 4;
    const offer = ({ current: { id, version, data } }: SealedRecord | ResultRecord) => {
      const isSent = version > (link.records.get(id)?.version ?? version) && data.length <= room;
      if (isSent) room -= data.length;
      return { id, version, data: isSent ? data : '', stored: 0 };
    };
    const offerResults = (record: ResultRecord) => {
      if (record.current.data.length > session.peerMaxMessage / 4)
        record.note('warn', 'the results exceed a quarter of the "maxMessage" of the dispatcher');
      return offer(record);
    };
    const { stakes } = this.reporter;
    // Results get only the room that all tokens and budgets leave.
    return claims
      .map((claim) => ({ ...claim, saved: stakes.get(claim.id)!.saved.records.map(offer) }))
      .map((claim) => ({ ...claim, results: [...stakes.get(claim.id)!.results.values()].map(offerResults) }));
  }

  private answered(session: Session, batch: Uint8Array, at: number): void {
    const answer = session.decode(payload.sourceGrants, batch, at);
    if (answer === undefined || this.state === 'closed') return;
    const link = this.links.get(session)!;
    const records = answer.grants.flatMap(({ saved = [], results = [] }) => [...saved, ...results]);
    link.records = new Map(records.map(({ id, version, stored }) => [id, { version, stored }]));
    link.granted = answer.grants.flatMap(({ granted, saved = [] }) => (granted ? saved : []));
    if (answer.clustered) link.membership = answer.alone ? 'alone' : 'member';
    else if (!answer.forgets) link.membership = 'none';
    const all = [...this.links.values()].map(({ membership }) => membership);
    this.membership = (['member', 'alone', 'none'] as const).find((each) => all.includes(each)) ?? 'forgetful';
    if (this.state === 'running') this.apply(session, link, answer);
    this.news.resolve();
  }

  private apply(session: Session, link: Link, { time, validMs, grants: all }: payload.SourceGrants): void {
    const number = ++link.answers;
    // A source that is reopened below reports at once, when the later ones are still active.
    link.unconfirmed.add(number);
    const interval = Math.max(1, Math.min(REPORT_EVERY, validMs / RENEWALS));
    let isNews = interval < this.interval;
    this.interval = interval;
    const revoked: Stake[] = [];
    for (const { id, granted, legacy, saved = [], results = [], resumed = 0, reset } of all) {
      const stake = this.reporter.stakes.get(id);
      if (stake === undefined) continue;
      const isCurrent = this.adopt(id, stake, saved);
      const { grants, savedBudget } = stake;
      const wasActive = grants.isValid;
      const isValid = granted && isCurrent;
      const hasEnded = !isValid && grants.set(session, undefined);
      if (!granted && wasActive && !grants.isValid) savedBudget.release();
      // A grant may have lapsed just before, with a token request still in progress.
      if (!granted && (hasEnded || stake.saved.isBusy)) revoked.push(stake);
      this.reporter.resume(id, resumed);
      if (legacy !== undefined) grants.learn(legacy, validMs);
      if (isValid && !wasActive) savedBudget.restore();
      adoptResults(stake, results, isValid);
      if (!isValid) continue;
      isNews = grants.set(session, time + validMs) || isNews;
      this.reporter.granted(id, reset);
    }
    if (isNews) this.reportSoon();
    if (revoked.length === 0) return void link.unconfirmed.delete(number);
    void this.settle(revoked).then(() => {
      link.unconfirmed.delete(number);
      if (this.state === 'running') this.reportSoon();
    });
  }

  /** Takes the newer records of an answer. Returns whether the source now has the dispatcher's version of each. */
  private adopt(source: string, { saved }: Stake, given: readonly payload.SavedRecord[]): boolean {
    const results = saved.records.map((record) => {
      const theirs = given.find(({ id }) => id === record.id);
      if (theirs !== undefined && !record.adopt(theirs))
        this.context.log.warn({ source }, 'a record with the saved state of the source is damaged');
      return theirs !== undefined && theirs.version <= record.current.version;
    });
    return results.every(Boolean);
  }
}

function adoptResults({ results }: Stake, given: readonly payload.SavedRecord[], isGranted: boolean): void {
  const byId = new Map(given.map((record) => [record.id, record]));
  for (const record of results.values()) {
    const theirs = byId.get(record.id);
    if (theirs !== undefined) record.adopt(theirs);
    if (isGranted) record.isCurrent = theirs !== undefined && theirs.version <= record.current.version;
  }
}
