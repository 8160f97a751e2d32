import type { payload } from '@trunkline/proto/internal';

/** Where an HTTP client or a relay resumes the stream that it receives (PROTOCOL.md §18.4). */
export class ResumePosition {
  /** ID of the stream's sequence numbering, in the receiver's encoding. Empty if unknown. */
  epoch: string;
  /** Every response up to this sequence number has been received, or reported in a gap. */
  sequence: number;
  /** The sender's count of responses for a filter or return handler. 0 if sequence numbers suffice. */
  count: number;

  constructor({ epoch = '', sequence = 0, count = 0 } = {}) {
    this.epoch = epoch;
    this.sequence = sequence;
    this.count = count;
  }

  /**
   * Applies ACCEPTED. The sender reports the losses within an epoch, but cannot know what was missed in an earlier one.
   * Another epoch therefore means a loss, unless neither has had a response.
   * @param joined The sequence number of ACCEPTED.
   */
  accept(epoch: string, joined: number, count: number): 'fresh' | 'continued' | 'lost' {
    this.count = count;
    if (epoch === this.epoch) return 'continued';
    const isLost = this.epoch !== '' && this.sequence + joined > 0;
    this.epoch = epoch;
    this.sequence = 0;
    return isLost ? 'lost' : 'fresh';
  }

  advance(sequence: number): void {
    if (sequence > this.sequence) this.sequence = sequence;
  }

  countLive(responses: number): void {
    if (this.count > 0) this.count += responses;
  }

  /** The count of ACCEPTED already includes the responses that were missed before it. */
  countMissed({ count, reason }: payload.Gap): void {
    if (reason !== 'history') this.countLive(count);
  }
}
