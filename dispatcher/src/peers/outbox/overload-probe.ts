import { CAUGHT_UP, type Session, Type } from '@trunkline/proto/internal';
import type { Core } from '../../core/core.js';
import { AnswerSizes } from './answer-sizes.js';

/** The `sequence` of a probe's MARK, which no byte position of a paced session reaches. */
export const PROBE = Number.MAX_SAFE_INTEGER;
const LATE_ANSWERS = 8;

/**
 * Distinguishes an overloaded link from a stalled one. A late answer is followed by a MARK. Once that is answered, the
 * link has carried what a stall had held up, so only the answers that are late from then on count.
 */
export class OverloadProbe {
  /** Whether an answer has been late since the last MARK was answered. `idle` if none was before that either. */
  private round: 'idle' | 'timely' | 'late' = 'idle';
  /** When the unanswered MARK was sent. */
  private sentAt: number | undefined = undefined;
  /** Undefined until the first MARK is answered. */
  private counts: { calls: number; late: number } | undefined = undefined;
  private sizes: AnswerSizes | undefined = undefined;

  constructor(
    private readonly session: Session,
    private readonly core: Core,
  ) {}

  get isWaiting(): boolean {
    return this.round !== 'idle';
  }

  get isAnyLate(): boolean {
    return (this.counts?.late ?? 0) > 0;
  }

  get areMostLate(): boolean {
    const { counts } = this;
    return counts !== undefined && 2 * counts.late > counts.calls;
  }

  get isOverloaded(): boolean {
    return this.areMostLate && this.counts!.late >= LATE_ANSWERS && !this.sizes?.mayLateOnesBeSmall;
  }

  countCall(): void {
    if (this.counts !== undefined) this.counts.calls++;
  }

  /** @param buffered The bytes in the session's outboxes. */
  countAnswer(request: number, buffered: number): void {
    this.sizes?.add(request, this.session.spentCredit + buffered);
  }

  countLate(request: number): void {
    this.sizes ??= new AnswerSizes();
    this.sizes.countLate(request);
    if (this.counts !== undefined) this.counts.late++;
  }

  /** Keeps a MARK in transit until one is answered without another call of this method. */
  extend(): void {
    if (this.sentAt === undefined) this.send();
    this.round = 'late';
  }

  answered(): void {
    if (this.sentAt === undefined) return;
    // A client that has found a mark late needs a timely one to become live again.
    const isSlow = this.core.roughNow() - this.sentAt > CAUGHT_UP;
    this.sentAt = undefined;
    this.sizes?.decay();
    this.round = this.round === 'late' ? 'timely' : 'idle';
    if (this.isWaiting && !this.areMostLate) this.recount();
    if (this.isWaiting || isSlow) this.send();
  }

  private send(): void {
    this.sentAt = this.core.roughNow();
    this.session.send({ type: Type.MARK, sequence: PROBE, generation: this.sentAt % 2 ** 32 });
  }

  recount(): void {
    this.counts = { calls: 0, late: 0 };
  }

  reset(): void {
    this.sizes = undefined;
    this.counts = undefined;
  }
}
