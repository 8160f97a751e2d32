// The outcomes of commands. Unlike cached answers, they include errors and outlast a reload.
import { Timer, type TimerOwner } from '@trunkline/proto/internal';
import type { Core } from '../../core/core.js';
import type { AnswerHolder } from '../../memory/read-cache.js';
import type { Service } from '../services.js';
import { KeyIndex, type OutcomeKey, type Slot } from './key-index.js';
import { type Outcome, OutcomeList } from './outcome-list.js';

/**
 * Time for which an outcome is kept, in ms.
 * @commonLimit Kept outcomes of commands | {ms}, and {bytes MAX_BYTES_PER_SERVICE} per service | The oldest are
 * evicted.
 */
export const OUTCOME_LIFETIME = 300_000;
const MAX_BYTES_PER_SERVICE = 32 * 1024 * 1024;
/**
 * A larger answer is not kept, so that a few of them cannot displace all other keys.
 * @commonLimit Answer in a kept outcome | {bytes} | A repeated command gets `OUTCOME_UNKNOWN`, and a call runs again.
 */
export const MAX_KEPT_ANSWER = 256 * 1024;
/** Estimated memory overhead of an outcome, in bytes. */
const OVERHEAD = 400;
/** Outcomes expire and are evicted in pages, which take those of this many ms, up to this size. */
const PAGE_SPAN = 1000;
const PAGE_BYTES = 64 * 1024;
/** A page is charged to the memory limit in steps of this many bytes. */
const CHARGE_STEP = 4096;

interface Page extends AnswerHolder {
  readonly owner: ServicePages;
  readonly outcomes: OutcomeList;
  /** A slot is undefined once the outcome of a later run has replaced its own. */
  readonly slots: (Slot | undefined)[];
  readonly openUntil: number;
  bytes: number;
}

const chargeOf = ({ bytes }: Page): number => Math.ceil(bytes / CHARGE_STEP) * CHARGE_STEP;

class ServicePages {
  /** Oldest first. */
  readonly all = new Set<Page>();
  newest: Page | undefined = undefined;
  bytes = 0;

  constructor(readonly totals: Service['totals']) {}
}

export class KeptOutcomes implements TimerOwner {
  private readonly index = new KeyIndex<Page>();
  private readonly byService = new WeakMap<Service, ServicePages>();
  /** Oldest first. */
  private readonly pages = new Set<Page>();
  private readonly timer = new Timer(this);

  constructor(private readonly core: Core) {}

  hasHash(hash: number): boolean {
    return this.index.hasHash(hash);
  }

  find(key: OutcomeKey): Outcome | undefined {
    const place = this.placeOf(key);
    return place?.page.outcomes.at(place.position);
  }

  private placeOf(key: OutcomeKey): { page: Page; position: number } | undefined {
    const slot = this.index.slotOf(key);
    const page = this.index.get(slot);
    if (page === undefined) return undefined;
    const position = page.slots.indexOf(slot);
    return page.outcomes.idAt(position) === key.id ? { page, position } : undefined;
  }

  /** Makes the key's outcome unreachable. Its memory is freed with its page. */
  private discard(key: OutcomeKey): void {
    const place = this.placeOf(key);
    if (place === undefined) return;
    const { page, position } = place;
    const { receipt, request } = page.outcomes.at(position);
    receipt?.forget(request);
    this.index.delete(page.slots[position]!);
    page.slots[position] = undefined;
  }

  add(service: Service, key: OutcomeKey, outcome: Outcome): void {
    const { id } = key;
    const { params, result, ending } = outcome;
    const text = id.length + params.length + ending.message.length + (ending.encodedIssues?.length ?? 0);
    const bytes = OVERHEAD + 2 * text + (result?.length ?? 0);
    this.discard(key);
    const page = this.openPageOf(service);
    const { owner } = page;
    page.slots.push(this.index.add(key, page));
    page.outcomes.add(id, outcome);
    const charged = chargeOf(page);
    page.bytes += bytes;
    owner.bytes += bytes;
    if (page.bytes > charged) this.core.memory.cache.resizeAnswer(page, chargeOf(page));
    while (owner.bytes > MAX_BYTES_PER_SERVICE) this.evict(owner.all.values().next().value!);
  }

  private openPageOf(service: Service): Page {
    const now = this.core.roughNow();
    const owner = this.byService.get(service) ?? new ServicePages(service.totals);
    const { newest } = owner;
    if (newest !== undefined && newest.bytes < PAGE_BYTES && now < newest.openUntil) return newest;
    const page: Page = {
      owner,
      outcomes: new OutcomeList(newest?.outcomes.seal()),
      slots: [],
      openUntil: now + PAGE_SPAN,
      bytes: 0,
      evict: () => this.evict(page),
    };
    this.byService.set(service, owner);
    owner.newest = page;
    owner.all.add(page);
    this.pages.add(page);
    if (!this.timer.active) this.core.context.timers.start(this.timer, PAGE_SPAN + OUTCOME_LIFETIME);
    return page;
  }

  private evict(page: Page): void {
    page.owner.totals.evictedOutcomes += page.slots.length;
    this.remove(page);
  }

  private remove(page: Page): void {
    const { owner } = page;
    this.pages.delete(page);
    owner.all.delete(page);
    owner.bytes -= page.bytes;
    if (owner.newest === page) owner.newest = undefined;
    this.core.memory.cache.resizeAnswer(page, 0);
    for (const slot of page.slots) if (slot !== undefined) this.index.delete(slot);
    page.outcomes.notifyReceipts();
  }

  onTimer(): void {
    for (const page of this.pages) {
      const left = page.openUntil + OUTCOME_LIFETIME - this.core.now();
      if (left > 0) {
        this.core.context.timers.start(this.timer, left);
        return;
      }
      this.remove(page);
    }
  }

  close(): void {
    this.core.context.timers.stop(this.timer);
    for (const page of this.pages) this.remove(page);
  }
}
