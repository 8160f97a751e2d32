import { Timer, type TimerOwner } from '@trunkline/proto';
import type { Core } from '../../core/core.js';
import type { Pacer } from '../../providers/pacer.js';
import type { LinkDelay } from './link-delay.js';

/** Interval between two adjustments, and the delay from which a link is congested, in ms. */
const INTERVAL = 1000;
/** The limit applies after this many answers whose callers had left, in consecutive intervals. */
const LATE_ANSWERS = 8;
const MIN_LIMIT = 4;
/** A congested link may have the answers of this many intervals outstanding. */
const OUTSTANDING = 1.5;

/**
 * Limits the unanswered requests at another dispatcher once the link carries mostly answers whose callers have left.
 * Requests then wait on this side, where those of departed callers are dropped and the newest can go first.
 */
export class AnswerCongestion implements TimerOwner {
  private readonly timer = new Timer(this);
  /** Totals of the current interval. */
  private bytes = 0;
  private answers = 0;
  private answerBytes = 0;
  private lateBytes = 0;
  /** Total of the consecutive intervals that had a late answer. */
  private lateAnswers = 0;

  constructor(
    private readonly core: Core,
    private readonly pacer: Pacer,
    private readonly delay: LinkDelay,
    private readonly label: string,
  ) {}

  received(bytes: number, isAnswer: boolean, isWanted: boolean): void {
    if (!this.timer.active) {
      if (isWanted || !isAnswer) return;
      this.core.context.timers.start(this.timer, INTERVAL);
    }
    this.bytes += bytes;
    if (!isAnswer) return;
    this.answers++;
    this.answerBytes += bytes;
    if (isWanted) return;
    this.lateAnswers++;
    this.lateBytes += bytes;
  }

  onTimer(): void {
    const { core, pacer } = this;
    pacer.linkLimit = this.nextLimit();
    const isLimited = Number.isFinite(pacer.linkLimit);
    if (isLimited) core.failures.note('limit', `calls wait because their answers overload the link from ${this.label}`);
    if (this.lateBytes === 0) this.lateAnswers = 0;
    if (isLimited || this.lateAnswers > 0) core.context.timers.start(this.timer, INTERVAL);
    this.bytes = 0;
    this.answers = 0;
    this.answerBytes = 0;
    this.lateBytes = 0;
    pacer.advance();
  }

  private nextLimit(): number {
    const { linkLimit, size } = this.pacer;
    // Fewer calls would not relieve a link that live streams fill.
    const isCongested = this.delay.current > INTERVAL && this.answerBytes > this.bytes / 2;
    if (!isCongested) return size === 0 ? Number.POSITIVE_INFINITY : 2 * linkLimit;
    if (this.lateAnswers >= LATE_ANSWERS && this.lateBytes > this.bytes / 2) return MIN_LIMIT;
    return Number.isFinite(linkLimit) ? Math.max(MIN_LIMIT, OUTSTANDING * this.answers) : linkLimit;
  }

  close(): void {
    this.core.context.timers.stop(this.timer);
    this.pacer.linkLimit = Number.POSITIVE_INFINITY;
  }
}
