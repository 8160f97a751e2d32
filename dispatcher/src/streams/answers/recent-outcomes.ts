// The outcomes of recent calls. An answer can be lost with its caller's connection, and the resend must not run the
// handler again (PROTOCOL.md §32.2). Unlike the outcome of a command, one belongs to a request and not to a key.
import { Timer, type TimerOwner } from '@trunkline/proto/internal';
import type { Core } from '../../core/core.js';
import type { AnswerHolder } from '../../memory/read-cache.js';
import { OUTCOME_LIFETIME } from '../commands/kept-outcomes.js';
import { type CallOutcome, canBePacked, OutcomePage, SharedOutcome } from './outcome-page.js';
import { idOf, type Resendable } from './resends.js';

/**
 * @commonLimit Kept outcomes of calls | {count MAX_PER_SESSION} per session, and {bytes} in total or
 * {bytes RESERVED_BYTES} while memory is low | A resent call runs again.
 */
const MAX_BYTES = 32 * 1024 * 1024;
/** The newest outcomes are not evicted with the caches, because a resend would then repeat its run. */
const RESERVED_BYTES = 1024 * 1024;
/** Only a session's newest answers can be in transit. The limit also keeps a busy one from displacing the others. */
const MAX_PER_SESSION = 1000;
/** A page takes this many requests, for this many ms. Its outcomes are removed together. */
const PAGE = { requests: 100, span: 1000 };
/** The outcomes are charged to the memory limit in steps of this many bytes. */
const CHARGE_STEP = 64 * 1024;

/** The pages of one origin, oldest first. */
interface OriginList {
  readonly pages: OutcomePage[];
  requests: number;
}

const expiryOf = ({ openedAt }: OutcomePage): number => openedAt + PAGE.span + OUTCOME_LIFETIME;

export class RecentOutcomes implements TimerOwner, AnswerHolder {
  readonly owner = this;
  private readonly byOrigin = new Map<string, OriginList>();
  /** Oldest first. */
  private readonly pages = new Set<OutcomePage>();
  private bytes = 0;
  private charged = 0;
  private readonly timer = new Timer(this);

  constructor(private readonly core: Core) {}

  /** Keeps a copy of a run's outcome for each of its callers. */
  add(callers: readonly Resendable[], outcome: CallOutcome): void {
    if (callers.length === 0) return;
    const kept = callers.length === 1 && canBePacked(outcome) ? outcome : new SharedOutcome(outcome);
    for (const caller of callers) this.addRequest(caller, kept);
    if (this.bytes > MAX_BYTES) this.removeWhile(() => this.bytes > MAX_BYTES);
    if (!this.timer.active) this.core.context.timers.start(this.timer, OUTCOME_LIFETIME + PAGE.span);
    if (this.bytes - RESERVED_BYTES > this.charged) this.charge();
  }

  private addRequest(request: Resendable, outcome: CallOutcome): void {
    const { origin } = request;
    const list = this.byOrigin.get(origin) ?? this.byOrigin.set(origin, { pages: [], requests: 0 }).get(origin)!;
    const added = this.openPage(list, origin).add(idOf(request), request.session, outcome);
    this.bytes += added;
    if (++list.requests - list.pages[0]!.ids.length >= MAX_PER_SESSION) this.removeOldestOf(list);
  }

  private openPage({ pages }: OriginList, origin: string): OutcomePage {
    const [last, now] = [pages.at(-1), this.core.roughNow()];
    const isFull = last?.ids.length === PAGE.requests;
    if (last !== undefined && !isFull && now - last.openedAt < PAGE.span) return last;
    const page = new OutcomePage(origin, now, isFull ? last.packedBytes : 0);
    pages.push(page);
    this.pages.add(page);
    this.bytes += page.size;
    return page;
  }

  /** Returns the outcome for a resend. A request that is repeated within one session is a retry, and gets none. */
  take(resend: Resendable, code: number, params: string): CallOutcome | undefined {
    const id = idOf(resend);
    let rest = MAX_PER_SESSION;
    for (const page of this.byOrigin.get(resend.origin)?.pages.toReversed() ?? []) {
      const index = page.ids.lastIndexOf(id);
      rest -= page.ids.length - Math.max(0, index);
      if (index < 0 || rest < 0) continue;
      const outcome = page.outcomeAt(index);
      if (outcome.code !== code || outcome.params !== params || page.sessions[index] === resend.session) break;
      page.sessions[index] = resend.session;
      return outcome;
    }
    return undefined;
  }

  /** Called when the client of a session has left for good. */
  forget(origin: string): void {
    const list = this.byOrigin.get(origin);
    if (list === undefined) return;
    while (list.pages.length > 0) this.removeOldestOf(list);
    if (this.pages.size === 0) this.clear();
    else this.charge();
  }

  private removeOldestOf(list: OriginList): void {
    const page = list.pages.shift()!;
    this.pages.delete(page);
    list.requests -= page.ids.length;
    this.bytes -= page.release();
    if (list.pages.length === 0) this.byOrigin.delete(page.origin);
  }

  /** Removes the oldest pages, and returns the first that remains. */
  private removeWhile(test: (page: OutcomePage) => boolean): OutcomePage | undefined {
    for (const page of this.pages) {
      if (!test(page)) return page;
      this.removeOldestOf(this.byOrigin.get(page.origin)!);
    }
    return undefined;
  }

  private charge(): void {
    this.charged = Math.ceil(Math.max(0, this.bytes - RESERVED_BYTES) / CHARGE_STEP) * CHARGE_STEP;
    this.core.memory.cache.resizeAnswer(this, this.charged);
  }

  onTimer(): void {
    const now = this.core.now();
    const oldest = this.removeWhile((page) => expiryOf(page) <= now);
    this.charge();
    if (oldest !== undefined) this.core.context.timers.start(this.timer, Math.max(1000, expiryOf(oldest) - now));
  }

  evict(): void {
    this.removeWhile(() => this.bytes > RESERVED_BYTES);
    this.charge();
  }

  clear(): void {
    this.core.context.timers.stop(this.timer);
    this.byOrigin.clear();
    this.pages.clear();
    this.bytes = 0;
    this.charge();
  }
}
