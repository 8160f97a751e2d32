import { Flag, hiddenResult, TrunklineError } from '@trunkline/proto/internal';
import type { StreamMessage } from './event-formats.js';
import { SingleAnswer } from './single-answer.js';

/** Dispatchers create empty tombstones, so one is the result only if there is nothing else, not even a hidden response. */
const isEmptyTombstone = ({ removed, bodyLength, final }: StreamMessage): boolean =>
  removed && bodyLength === 0 && !final;

/** Waits for the final response, or the last response of a stream that ends successfully (PROTOCOL.md §28.1). */
export class RequestAnswer extends SingleAnswer {
  protected override take(message: StreamMessage): void {
    if ((message.flags & Flag.SNAPSHOT_END) !== 0) return;
    if (isEmptyTombstone(message) && (this.last ?? this.doubt) !== undefined) return;
    // The return handler `latest` can deliver an older response after a newer one.
    if (this.last === undefined || message.sequence > this.last.sequence) {
      this.last = message;
      this.doubt = undefined;
    }
    if (message.final) this.answer();
  }

  protected override completed(isHidden: boolean): void {
    if (isHidden && this.last !== undefined && isEmptyTombstone(this.last)) this.last = undefined;
    if (this.doubt !== undefined) this.retryOrFail(this.doubt);
    else if (isHidden && this.last !== undefined) this.closed(hiddenResult());
    else this.answer();
  }

  override closed(reason: TrunklineError): void {
    const stream = reason.code === 'SHUTTING_DOWN' && !this.isSettled ? this.request.member()?.lane.stream : undefined;
    // A command says for itself whether it has started.
    const isUnstarted = stream?.status === 'pending' && !stream.wasRequested && stream.command === undefined;
    const message = `${reason.message}; the call has not started, so it is safe to repeat`;
    super.closed(isUnstarted ? new TrunklineError(reason.code, message, { retryable: true }) : reason);
  }

  protected override timedOut(): void {
    this.detach();
    this.timeOut('final response');
  }
}
