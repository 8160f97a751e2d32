// The outcomes of recent calls. An answer can be lost with its caller's connection, and the resend must not run the
// handler again (PROTOCOL.md §32.2). Unlike the outcome of a command, one belongs to a request and not to a key.
import { Fifo, Timer, type TimerOwner } from '@trunkline/proto/internal';
import type { Core } from '../../core/core.js';
import type { AnswerHolder } from '../../memory/read-cache.js';
import type { Ending } from '../../providers/upstream.js';
import { OUTCOME_LIFETIME } from '../commands/kept-outcomes.js';
import { idOf, type Resendable } from './resends.js';

const MAX_BYTES = 32 * 1024 * 1024;
/** Only a session's newest answers can be in transit. The limit also keeps a busy one from displacing the others. */
const MAX_PER_SESSION = 1000;
/** Estimated memory overhead per request, in bytes. */
const OVERHEAD = 400;
/** The outcomes are charged to the memory limit in steps of this many bytes. */
const CHARGE_STEP = 64 * 1024;

export interface CallOutcome {
  readonly code: number;
  /** With one character per byte. */
  readonly params: string;
  /** The last response of a successful run. */
  readonly result: Uint8Array | undefined;
  readonly ending: Ending;
  /** Number of requests for which it is kept. */
  uses: number;
}

const sizeOf = ({ params, result, ending }: CallOutcome): number =>
  params.length + ending.message.length + (result?.length ?? 0);

interface Entry {
  readonly request: Resendable;
  readonly outcome: CallOutcome;
  readonly until: number;
  readonly list: OriginList;
  older: Entry | undefined;
  newer: Entry | undefined;
}

/** The entries with one origin, oldest first. */
class OriginList {
  readonly entries = new Fifo<Entry>();
  /** Built by the first resend, so that other calls do not pay for it. */
  index: Map<number | string, Entry> | undefined = undefined;
}

export class RecentOutcomes implements TimerOwner, AnswerHolder {
  readonly owner = this;
  private readonly byOrigin = new Map<string, OriginList>();
  private oldest: Entry | undefined = undefined;
  private newest: Entry | undefined = undefined;
  private bytes = 0;
  private charged = 0;
  private readonly timer = new Timer(this);

  constructor(private readonly core: Core) {}

  add(request: Resendable, outcome: CallOutcome): void {
    const { core, newest, byOrigin } = this;
    const list = byOrigin.get(request.origin) ?? byOrigin.set(request.origin, new OriginList()).get(request.origin)!;
    const until = core.roughNow() + OUTCOME_LIFETIME;
    const entry: Entry = { request, outcome, until, list, older: newest, newer: undefined };
    if (newest === undefined) this.oldest = entry;
    else newest.newer = entry;
    this.newest = entry;
    list.entries.push(entry);
    list.index?.set(idOf(request), entry);
    this.bytes += OVERHEAD + (outcome.uses++ === 0 ? sizeOf(outcome) : 0);
    if (list.entries.size > MAX_PER_SESSION) this.removeOldestOf(list);
    while (this.bytes > MAX_BYTES) this.removeOldestOf(this.oldest!.list);
    if (!this.timer.active) core.context.timers.start(this.timer, OUTCOME_LIFETIME);
    if (this.bytes > this.charged) this.charge();
  }

  /** Returns the outcome for a resend. A request that is repeated within one session is a retry, and gets none. */
  take(resend: Resendable, code: number, params: string): CallOutcome | undefined {
    const list = this.byOrigin.get(resend.origin);
    if (list === undefined) return undefined;
    const { entries } = list;
    list.index ??= new Map(
      Array.from({ length: entries.size }, (_, at) => [idOf(entries.at(at)!.request), entries.at(at)!]),
    );
    const { request, outcome } = list.index.get(idOf(resend)) ?? {};
    if (outcome?.code !== code || outcome.params !== params || request!.session === resend.session) return undefined;
    request!.session = resend.session;
    return outcome;
  }

  /** Called when the client of a session has left for good. */
  forget(origin: string): void {
    const list = this.byOrigin.get(origin);
    if (list === undefined) return;
    while (list.entries.size > 0) this.removeOldestOf(list);
    if (this.oldest === undefined) this.evict();
    else this.charge();
  }

  private removeOldestOf(list: OriginList): void {
    const entry = list.entries.shift()!;
    const { request, outcome, older, newer } = entry;
    if (older === undefined) this.oldest = newer;
    else older.newer = newer;
    if (newer === undefined) this.newest = older;
    else newer.older = older;
    // A removed entry in the old generation would otherwise keep all later ones from being collected young.
    entry.older = entry.newer = undefined;
    this.bytes -= OVERHEAD + (--outcome.uses === 0 ? sizeOf(outcome) : 0);
    if (list.index?.get(idOf(request)) === entry) list.index.delete(idOf(request));
    if (list.entries.size === 0) this.byOrigin.delete(request.origin);
  }

  private charge(): void {
    this.charged = Math.ceil(this.bytes / CHARGE_STEP) * CHARGE_STEP;
    this.core.memory.cache.resizeAnswer(this, this.charged);
  }

  onTimer(): void {
    const now = this.core.now();
    while (this.oldest !== undefined && this.oldest.until <= now) this.removeOldestOf(this.oldest.list);
    this.charge();
    if (this.oldest !== undefined) this.core.context.timers.start(this.timer, Math.max(1000, this.oldest.until - now));
  }

  /** Removes all outcomes, near the memory limit or at shutdown. */
  evict(): void {
    this.core.context.timers.stop(this.timer);
    this.byOrigin.clear();
    this.oldest = this.newest = undefined;
    this.bytes = 0;
    this.charge();
  }
}
