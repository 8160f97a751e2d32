import type { Member } from './member.js';

/** Bounds of the time between offers, which doubles with each one that is handed back, in ms. */
const MIN_INTERVAL = 1000;
const MAX_INTERVAL = 8000;
/** Time that a free handler has to start the offered message, in ms. */
const OFFER_TIME = 100;

/**
 * Finds out whether a consumer whose handlers have all timed out is free again, which SDKs up to 1.1.0 do not report.
 * It is offered one message and asked to hand it back once another consumer has room. Either it has started the message,
 * or the message returns without having used an attempt.
 */
export class RecoveryProbe {
  private phase: 'waiting' | 'due' | 'offered' | 'asked' = 'waiting';
  private interval = MIN_INTERVAL;
  private since = 0;
  private deadline = 0;
  /** The value of `deliveredToOthers` at the time of the offer. */
  private mark = 0;

  constructor(private readonly member: Member) {
    this.enter('waiting', this.interval);
  }

  get isDue(): boolean {
    return this.phase === 'due';
  }

  /** Whether the consumer gets no message now, because another one is known to work. */
  get withholds(): boolean {
    return this.phase === 'waiting' && this.working().length > 0;
  }

  delivered(): void {
    if (!this.isDue) return;
    this.mark = this.deliveredToOthers;
    this.enter('offered', OFFER_TIME);
  }

  handedBack(): void {
    if (this.phase === 'waiting') return;
    this.interval = Math.min(MAX_INTERVAL, 2 * this.interval);
    this.enter('waiting', this.interval);
    // The message would otherwise lose its place to all prefetched ones, with every offer.
    for (const other of this.working()) other.askToHandBack();
  }

  /** Returns the time of the next call. */
  onTimer(now: number): number {
    if (now < this.deadline) return this.deadline;
    const { member } = this;
    // A process that its job blocks could not hand a message back.
    const isSilent = member.port.respondedAt! <= this.since;
    if (this.working().length === 0) this.enter('waiting', MIN_INTERVAL);
    else if (this.phase === 'offered' && this.areOthersFull) this.deadline = now + OFFER_TIME;
    else if (member.inFlight.size > 0) {
      this.enter('asked');
      member.askToHandBack();
    } else if (isSilent) {
      this.phase = 'waiting';
      this.deadline = now + OFFER_TIME;
    } else this.enter('due');
    return this.deadline;
  }

  /** Whether no other consumer could have taken the offered message so far. */
  private get areOthersFull(): boolean {
    return this.deliveredToOthers === this.mark && this.working().every(({ room }) => room === 0);
  }

  private get deliveredToOthers(): number {
    return this.working().reduce((sum, { delivered }) => sum + delivered, 0);
  }

  private working(): Member[] {
    const { member } = this;
    return member.group.members.filter((other) => other.window > 0 && !other.inFlight.isStuck && other.covers(member));
  }

  private enter(phase: RecoveryProbe['phase'], duration = Number.POSITIVE_INFINITY): void {
    const { group } = this.member;
    this.phase = phase;
    this.since = group.queue.clock.now();
    this.deadline = this.since + duration;
    group.arm(this.deadline);
  }
}
